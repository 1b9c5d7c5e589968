//! The beginning of a connection to an ambient pod. As at a sidecar, peers send mTLS to the port of the application, so NetworkPolicies keep
//! their meaning.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::{Hop, Member};
use east_west_gateway_data_path::detect::detect_http;
use east_west_gateway_data_path::dial::PeerRecorder;
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_route::client_hello::MAX_WIRE;
use east_west_gateway_route::decide::{CONNECTED, GATEWAY_ALPN, UNREACHABLE};
use east_west_gateway_route::{ClientHello, HelloParser, Progress};
use federation_model::data_plane::HTTP_ALPN;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::verify::VerifiedPeer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use crate::connection::{Client, PodProxy, client_socket, close_properly};

/// The beginning of the SNI of peers. Other TLS connections belong to the application.
const PEER_SNI: &str = "outbound_.";

/// How long a port that allows plaintext waits for the next part of a ClientHello. A server that sends first is delayed by this time.
const DETECTION: Duration = Duration::from_millis(500);

pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Handshake {
    pub(crate) client: Client,
    pub(crate) peer: Option<VerifiedPeer>,
    pub(crate) server_name: String,
    /// The ALPN protocols that the client has offered.
    pub(crate) protocols: Vec<Box<[u8]>>,
    pub(crate) hop: Hop,
}

/// Terminates the mTLS of a peer. It recognizes HTTP as a sidecar does.
pub(crate) async fn accept(
    proxy: &PodProxy,
    member: &Member,
    mut stream: TcpStream,
    port: u16,
) -> io::Result<Handshake> {
    let pause = if member.policy.required.contains(port) { HANDSHAKE_TIMEOUT / 2 } else { DETECTION };
    let (hello, mut bytes) = read_hello(&mut stream, pause).await?;
    let is_tls = hello.is_some();
    let (server_name, protocols) = hello
        .map(|hello| (String::from(hello.server_name.unwrap_or_default()), hello.alpn))
        .unwrap_or_default();
    let offers = |name: &str| protocols.iter().any(|protocol| **protocol == *name.as_bytes());
    let is_peer = server_name.starts_with(PEER_SNI);
    let hop = match &member.waypoint {
        None => Hop::Direct,
        Some(waypoint) if waypoint.server_name == server_name => Hop::FromWaypoint,
        Some(waypoint) => {
            let is_http = match waypoint.is_http(port) {
                _ if is_tls && !is_peer => false,
                Some(declared) => declared,
                None if is_peer => ["h2", "http/1.1", HTTP_ALPN].into_iter().any(offers),
                None => !bytes.is_empty() && detect_http(&mut stream, &mut bytes).await?,
            };
            if is_http { Hop::ToWaypoint } else { Hop::NotHttp }
        }
    };
    let stream = PrefixedIo::new(bytes, stream);
    if !is_peer && hop != Hop::FromWaypoint {
        return Ok(Handshake { client: Either::Left(stream), peer: None, server_name, protocols, hop });
    }
    let recorder = Arc::new(PeerRecorder::default());
    let config = server_config(ServerTls {
        identity: proxy.pod.identity.clone(),
        bundles: proxy.node.bundles.clone(),
        client_auth: ClientAuth::Required,
        authorize: recorder.clone(),
        // Envoy must not select a version of HTTP by the result.
        alpn: offers(GATEWAY_ALPN).then(|| GATEWAY_ALPN.into()).into_iter().collect(),
    });
    let mut stream = TlsAcceptor::from(config.map_err(io::Error::other)?).accept(stream).await?;
    if stream.get_ref().1.alpn_protocol().is_some() {
        let _client_key = stream.read_u64().await?;
    }
    let peer = recorder.peer().cloned().ok_or(io::ErrorKind::PermissionDenied)?;
    Ok(Handshake { client: Either::Right(stream.into()), peer: Some(peer), server_name, protocols, hop })
}

/// Returns the ClientHello, if the client sends one without a longer pause, and all bytes that were read.
async fn read_hello(
    stream: &mut (impl AsyncRead + Unpin),
    pause: Duration,
) -> io::Result<(Option<ClientHello>, Vec<u8>)> {
    let (mut parser, mut bytes) = (HelloParser::default(), Vec::with_capacity(2_048));
    while bytes.len() <= MAX_WIRE {
        let before = bytes.len();
        if timeout(pause, stream.read_buf(&mut bytes)).await.unwrap_or(Ok(0))? == 0 {
            break;
        }
        match parser.feed(bytes.get(before..).unwrap_or_default()) {
            Ok(Progress::NeedMore) => {}
            Ok(Progress::Complete(hello)) => return Ok((Some(hello), bytes)),
            Err(_) => break,
        }
    }
    Ok((None, bytes))
}

/// Tells a node proxy or an east-west gateway whether the application has accepted, so that it can try another endpoint.
pub(crate) async fn reply(client: &mut Client, is_connected: bool) -> io::Result<()> {
    if !matches!(client, Either::Right(tls) if tls.get_ref().1.alpn_protocol().is_some()) {
        return Ok(());
    }
    client.write_u8(if is_connected { CONNECTED } else { UNREACHABLE }).await?;
    if !is_connected {
        close_properly(client_socket(client));
    }
    client.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn detection_keeps_the_bytes_of_other_protocols() {
        for sent in [&b""[..], b"GET / HTTP/1.1\r\n", b"\x16\x03"] {
            let (mut client, mut server) = tokio::io::duplex(64);
            client.write_all(sent).await.unwrap();
            assert_eq!(read_hello(&mut server, DETECTION).await.unwrap(), (None, sent.to_vec()));
        }
    }
}
