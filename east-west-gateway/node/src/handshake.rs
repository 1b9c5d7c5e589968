//! The beginning of a connection to an ambient pod. As at a sidecar, peers send mTLS to the port of
//! the application, so NetworkPolicies keep their meaning.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::{Hop, Member};
use agent_data_plane::{DETECTION_TIME, HTTP_ALPN, SNI_PREFIX};
use east_west_gateway_data_path::detect::detect_http;
use east_west_gateway_data_path::dial::PeerRecorder;
use east_west_gateway_data_path::preamble;
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_route::client_hello::MAX_WIRE;
use east_west_gateway_route::decide::PREAMBLE_ALPN;
use east_west_gateway_route::{ClientHello, HelloParser, Progress};
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::verify::VerifiedPeer;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use crate::connection::{Accepted, PodProxy};
use crate::session::{DISTANT_ALPN, SESSION_ALPN};
use crate::stream::{Client, close_client};

pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What the beginning of a connection or session says about the client.
pub(crate) struct Handshake {
    pub(crate) peer: Option<VerifiedPeer>,
    pub(crate) server_name: String,
    /// The ALPN protocols that the client has offered.
    pub(crate) protocols: Vec<Box<[u8]>>,
    /// The receive window of each connection, if the client may begin a session.
    pub(crate) session_window: Option<u32>,
    content: Content,
}

enum Content {
    Http,
    /// The TLS of the application, which is no HTTP on any port.
    Tls,
    Unknown,
}

impl Handshake {
    /// The waypoint of a pod can change during a session.
    pub(crate) fn hop(&self, member: &Member, port: u16) -> Hop {
        let Some(waypoint) = &member.waypoint else {
            return Hop::Direct;
        };
        match (&self.content, member.is_http(port)) {
            _ if waypoint.server_name == self.server_name => Hop::FromWaypoint,
            (Content::Http, None | Some(true)) | (Content::Unknown, Some(true)) => Hop::ToWaypoint,
            _ => Hop::NotHttp,
        }
    }

    /// Whether a connection that goes to the application can still turn out to be HTTP for the
    /// waypoint.
    pub(crate) fn needs_late_detection(&self, member: &Member, port: u16) -> bool {
        matches!(self.content, Content::Unknown)
            && self.hop(member, port) == Hop::NotHttp
            && member.is_http(port).is_none()
    }

    fn offers(&self, name: &str) -> bool {
        self.protocols
            .iter()
            .any(|protocol| **protocol == *name.as_bytes())
    }
}

/// Terminates the mTLS of a peer. It recognizes HTTP as a sidecar does.
pub(crate) async fn accept(
    proxy: &PodProxy,
    member: &Member,
    accepted: Accepted,
) -> io::Result<(Client, Handshake, OwnedSemaphorePermit)> {
    let Accepted {
        mut stream,
        source,
        destination,
        permit,
    } = accepted;

    let port = destination.port();
    let pause = if member.policy.required.contains(port) {
        HANDSHAKE_TIMEOUT / 2
    } else {
        DETECTION_TIME
    };
    let (hello, mut bytes) = read_hello(&mut stream, pause).await?;
    let is_tls = hello.is_some();
    // East-west gateways ignore the case. Each name that they forward must require a client
    // certificate.
    let (server_name, protocols) = match hello {
        Some(hello) => (
            hello.server_name.unwrap_or_default().to_ascii_lowercase(),
            hello.alpn,
        ),
        None => Default::default(),
    };
    let mut handshake = Handshake {
        peer: None,
        server_name,
        protocols,
        session_window: None,
        content: Content::Unknown,
    };

    let waypoint = member.waypoint.as_ref();
    let is_mesh_tls = handshake.server_name.starts_with(SNI_PREFIX)
        || waypoint.is_some_and(|waypoint| waypoint.server_name == handshake.server_name);
    if !is_mesh_tls {
        let needs_detection =
            !bytes.is_empty() && waypoint.is_some() && member.is_http(port).is_none();
        if is_tls {
            handshake.content = Content::Tls;
        } else if needs_detection && detect_http(&mut stream, &mut bytes).await? {
            handshake.content = Content::Http;
        }

        let client = Either::Left(PrefixedIo::new(bytes, stream));
        return Ok((client, handshake, permit));
    }

    if ["h2", "http/1.1", HTTP_ALPN]
        .iter()
        .any(|name| handshake.offers(name))
    {
        handshake.content = Content::Http;
    }

    if handshake.offers(SESSION_ALPN) {
        handshake.session_window = proxy.budget.window(handshake.offers(DISTANT_ALPN));
    }

    let recorder = Arc::new(PeerRecorder::default());
    let accepting = acceptor(proxy, &handshake, &recorder)?.accept(PrefixedIo::new(bytes, stream));
    let (mut stream, permit) = proxy.handshakes.run(source.ip(), permit, accepting).await?;
    if preamble::is_negotiated(stream.get_ref().1) {
        let _client_key = preamble::read_key(&mut stream).await?;
    }

    let peer = recorder.peer().ok_or(io::ErrorKind::PermissionDenied)?;
    handshake.peer = Some(peer.clone());
    let client = Either::Right(Either::Left(stream.into()));
    Ok((client, handshake, permit))
}

/// Requires a client certificate, and gives the verified client to `recorder`.
fn acceptor(
    proxy: &PodProxy,
    handshake: &Handshake,
    recorder: &Arc<PeerRecorder>,
) -> io::Result<TlsAcceptor> {
    // Envoy must not select a version of HTTP by the result.
    let mut alpn = Vec::new();
    if handshake.session_window.is_some() {
        alpn.push(SESSION_ALPN.into());
    }
    if handshake.offers(PREAMBLE_ALPN) {
        alpn.push(PREAMBLE_ALPN.into());
    }

    let config = server_config(ServerTls {
        identity: proxy.pod.identity.clone(),
        bundles: proxy.node.bundles.clone(),
        client_auth: ClientAuth::Required,
        authorize: recorder.clone(),
        alpn,
    });
    config.map(TlsAcceptor::from).map_err(io::Error::other)
}

/// Returns the ClientHello, if the client sends one without a longer pause, and all bytes that were
/// read.
async fn read_hello(
    stream: &mut (impl AsyncRead + Unpin),
    pause: Duration,
) -> io::Result<(Option<ClientHello>, Vec<u8>)> {
    let mut parser = HelloParser::default();

    let mut bytes = Vec::with_capacity(2_048);
    while bytes.len() <= MAX_WIRE {
        let before = bytes.len();
        if timeout(pause, stream.read_buf(&mut bytes))
            .await
            .unwrap_or(Ok(0))?
            == 0
        {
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

/// Tells a node proxy or an east-west gateway whether the application has accepted, so that it can
/// try another endpoint.
pub(crate) async fn reply(client: &mut Client, is_connected: bool) -> io::Result<()> {
    match client {
        Either::Left(_plain) => return Ok(()),
        Either::Right(Either::Left(envoy)) if envoy.get_ref().1.alpn_protocol().is_none() => {
            return Ok(());
        }
        Either::Right(_) => {}
    }

    if !is_connected {
        close_client(client);
    }

    preamble::send_reply(client, is_connected).await
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn detection_keeps_the_bytes_of_other_protocols() {
        for sent in [&b""[..], b"GET / HTTP/1.1\r\n", b"\x16\x03"] {
            let (mut client, mut server) = tokio::io::duplex(64);
            client.write_all(sent).await.unwrap();
            assert_eq!(
                read_hello(&mut server, DETECTION_TIME).await.unwrap(),
                (None, sent.to_vec())
            );
        }
    }
}
