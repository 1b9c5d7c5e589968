//! Connections to an ambient pod. As at a sidecar, peers send mTLS to the port of the application, so NetworkPolicies keep their meaning.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::Inbound;
use agent_inject::ambient::rules::TO_APPLICATION;
use east_west_gateway_data_path::dial::{FirstData, PeerRecorder};
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_route::client_hello::MAX_WIRE;
use east_west_gateway_route::decide::{CONNECTED, GATEWAY_ALPN, UNREACHABLE};
use east_west_gateway_route::{ClientHello, HelloParser, Progress, RefusalReason, sni};
use federation_kit::exit::chain;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::verify::VerifiedPeer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use crate::connection::{Accepted, Client, Connection, NO_TIMEOUT, PodProxy, client_socket, close_properly};

/// The beginning of the SNI of peers. Other TLS connections belong to the application.
const PEER_SNI: &str = "outbound_.";

/// How long a port that allows plaintext waits for the next part of a ClientHello. A server that sends first is delayed by this time.
const DETECTION: Duration = Duration::from_millis(500);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn serve(proxy: Arc<PodProxy>, accepted: Accepted) {
    let Accepted { stream, source, destination, permit: _permit } = accepted;
    let mut connection = Connection::new(&proxy, source, destination);
    // Boxed, so that an open connection does not keep the memory of its handshake.
    let accepted = Box::pin(timeout(HANDSHAKE_TIMEOUT, accept(&proxy, stream, destination))).await;
    let (mut client, peer, server_name) = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(accepted) => accepted,
        Err(error) => {
            proxy.node.rejected.inc();
            return tracing::debug!(pod = proxy.pod.name, %source, %error, "handshake failed");
        }
    };
    {
        let member = &proxy.pod.access.borrow().member;
        let service =
            sni::parse(&server_name).ok().map(|(port, _)| port).filter(|port| member.services.contains(port));
        let client = peer.as_ref().map(|peer| peer.id.clone());
        connection.inbound = Some(Inbound { client, source: source.ip(), destination, server_name, service });
        (connection.service, connection.peer) =
            (member.port_services.get(&destination.port()).cloned(), peer);
    }
    if let Err(reason) = connection.authorize() {
        return connection.fail(RefusalReason::PolicyDenied, &reason);
    }
    let server = proxy.connect(destination, TO_APPLICATION, FirstData::Unknown, NO_TIMEOUT).await;
    // The relay notices if the client has disconnected.
    let _disconnected = reply(&mut client, server.is_ok()).await;
    match server {
        Ok(server) => connection.relay(&mut client, &mut Either::Left(server)).await,
        Err(error) => connection.fail(RefusalReason::Unreachable, &chain(&error).to_string()),
    }
}

/// Terminates the mTLS of a peer. Also returns the SNI.
async fn accept(
    proxy: &PodProxy,
    mut stream: TcpStream,
    destination: SocketAddr,
) -> io::Result<(Client, Option<VerifiedPeer>, String)> {
    let is_strict = proxy.pod.access.borrow().member.policy.required.contains(destination.port());
    let (hello, bytes) =
        read_hello(&mut stream, if is_strict { HANDSHAKE_TIMEOUT / 2 } else { DETECTION }).await?;
    let (name, mut alpn) =
        hello.map(|hello| (hello.server_name.unwrap_or_default(), hello.alpn)).unwrap_or_default();
    let stream = PrefixedIo::new(bytes, stream);
    if !name.starts_with(PEER_SNI) {
        return Ok((Either::Left(stream), None, name.into()));
    }
    // Envoy must not select a version of HTTP by the result.
    alpn.retain(|protocol| **protocol == *GATEWAY_ALPN.as_bytes());
    let recorder = Arc::new(PeerRecorder::default());
    let config = server_config(ServerTls {
        identity: proxy.pod.identity.clone(),
        bundles: proxy.node.bundles.clone(),
        client_auth: ClientAuth::Required,
        authorize: recorder.clone(),
        alpn: alpn.into_iter().map(Vec::from).collect(),
    });
    let mut stream = TlsAcceptor::from(config.map_err(io::Error::other)?).accept(stream).await?;
    if stream.get_ref().1.alpn_protocol().is_some() {
        let _client_key = stream.read_u64().await?;
    }
    let peer = recorder.peer().cloned().ok_or(io::ErrorKind::PermissionDenied)?;
    Ok((Either::Right(stream.into()), Some(peer), name.into()))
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
async fn reply(client: &mut Client, is_connected: bool) -> io::Result<()> {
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
