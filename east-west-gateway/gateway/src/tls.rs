//! Terminates the mTLS of clients from other clusters.
//!
//! Up to the client's certificate, the handshake is identical for every server name. Clients
//! therefore cannot find out which services exist. Only the client's TLS versions and ALPN
//! protocols influence it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_route::decide::{MESH_ALPN, TUNNEL_ALPN, offers_mesh_alpn};
use east_west_gateway_route::{ClientHello, RefusalReason};
use federation_trust::PeerError;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::verify::VerifiedPeer;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

pub mod client_authorizer;
pub(crate) mod http_rejection;
pub mod preamble;

pub use client_authorizer::{ClientAuthorizer, RequestedAccess};
pub use east_west_gateway_data_path::dial::Credentials;
use east_west_gateway_data_path::link::{LinkSocket, ProxyTunnel};
use east_west_gateway_data_path::prefixed::PrefixedIo;

use crate::access_log::LoggedConnection;
use crate::listen::lingering_close;
use crate::unverified::Reservation;

/// The ALPN protocols of sessions: between gateways, and of HBONE.
const SESSION_ALPN: [&str; 2] = [TUNNEL_ALPN, "h2"];

/// A client connection after TLS termination.
pub type ClientTlsStream = TlsStream<PrefixedIo<LinkSocket>>;

/// A connection whose ClientHello has been read.
#[derive(Debug)]
pub struct InboundConnection {
    /// The TCP connection.
    pub stream: TcpStream,
    /// The address of the client.
    pub client: SocketAddr,
    /// All bytes read so far.
    pub bytes: Vec<u8>,
    /// The parsed ClientHello.
    pub hello: ClientHello,
    /// Whether the connection goes through an HTTP proxy.
    pub is_proxied: bool,
    pub(crate) reservation: Reservation,
    pub(crate) log: LoggedConnection,
}

/// Completes the TLS handshake if `authorizer` allows the client. Otherwise the client gets an alert,
/// and the connection is closed.
pub async fn accept(
    inbound: InboundConnection,
    authorizer: &Arc<ClientAuthorizer>,
    credentials: Credentials<'_>,
    limit: Duration,
) -> Result<(ClientTlsStream, VerifiedPeer), RefusalReason> {
    let alpn = match authorizer.access() {
        RequestedAccess::Session => &SESSION_ALPN[..],
        // Without a common protocol, rustls would send a different alert before it asks for the
        // certificate.
        _ if !offers_mesh_alpn(&inbound.hello) => &[],
        _ => &MESH_ALPN,
    };

    let config = server_config(ServerTls {
        identity: credentials.identity.clone(),
        bundles: credentials.bundles.clone(),
        client_auth: ClientAuth::Required,
        authorize: authorizer.clone(),
        alpn: alpn.iter().map(|name| name.as_bytes().to_vec()).collect(),
    })
    .map_err(|_| RefusalReason::NotReady)?;

    let tunnel = if inbound.is_proxied {
        Some(ProxyTunnel::after(&inbound.bytes, &[]))
    } else {
        None
    };

    let handshake = TlsAcceptor::from(config)
        .accept(PrefixedIo::new(
            inbound.bytes,
            LinkSocket::new(inbound.stream, tunnel),
        ))
        .into_fallible();

    match timeout(limit, handshake).await {
        Err(_elapsed) => Err(RefusalReason::SlowHandshake),
        Ok(Err((error, mut stream))) => {
            stream.get_mut().forget_tunnel();
            lingering_close(stream.into_inner()).await;
            Err(authorizer
                .outcome()
                .and_then(|outcome| outcome.as_ref().err().copied())
                .unwrap_or_else(|| reason(&error)))
        }
        Ok(Ok(stream)) => match (authorizer.outcome(), authorizer.verified_client()) {
            (Some(Ok(_)), Some(caller)) => Ok((stream, caller.clone())),
            // Cannot happen: a handshake only succeeds after authorization.
            (Some(Err(reason)), _) => Err(*reason),
            (Some(Ok(_)) | None, _) => Err(RefusalReason::NoCertificate),
        },
    }
}

/// Maps a TLS error that occurred outside of the authorization.
fn reason(error: &io::Error) -> RefusalReason {
    let inner = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>());

    match inner.and_then(PeerError::reason_of_tls) {
        Some("no_certificate") => RefusalReason::NoCertificate,
        Some("unknown_issuer") => RefusalReason::UnknownIssuer,
        Some("revoked") => RefusalReason::Revoked,
        Some(_) => RefusalReason::BadCertificate,
        None => RefusalReason::HandshakeFailed,
    }
}
