//! Connects to endpoints of this cluster and to gateways of other clusters.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_data_plane::{DETECTION_TIME, ExpectedPeer, HTTP_ALPN};
use east_west_gateway_route::decide::{PREAMBLE_ALPN, PROXIED_ALPN, TUNNEL_ALPN};
use east_west_gateway_route::health::Failure;
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_model::trust_domain::TrustDomain;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::verify::VerifiedPeer;
use federation_trust::{SharedBundles, SharedIdentity, TrustError};
use futures::TryFutureExt;
use nix::errno::Errno;
use rustls_pki_types::{InvalidDnsNameError, ServerName};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub mod hedge;
pub mod race;

mod authorizer;
mod source_port;
#[cfg(test)]
mod tests;

pub use self::authorizer::PeerRecorder;
use crate::link::{PeerPath, PeerStream};

/// ALPN protocols that the gateway offers. Workloads that terminate TLS themselves know the last
/// one.
const OFFERED_ALPN: [&str; 3] = [TUNNEL_ALPN, PREAMBLE_ALPN, "istio"];
/// Idle time before a TCP keepalive probe, and between two. Connection tracking forgets a
/// half-closed connection after 60 s.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// How often a slow handshake is repeated after a failure.
const MAX_REPEATS: u32 = 2;

/// Why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The peer did not respond in time.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// The upstream accepted the connection, but did not complete the TLS handshake in time.
    #[error("no TLS handshake within {0:?}")]
    HandshakeTimedOut(Duration),
    /// The connection was refused or broke.
    #[error("connection failed")]
    Connect(#[source] io::Error),
    /// Connections to the destination use all source ports.
    #[error("no source port is free")]
    NoSourcePort,
    /// The process or the machine has reached its limit of open files.
    #[error("too many open files")]
    TooManyFiles,
    /// The peer has the wrong identity, or rejects ours.
    #[error("TLS handshake failed")]
    Handshake(#[source] io::Error),
    /// The configured server name is not a valid DNS name.
    #[error("server name is invalid")]
    ServerName(#[source] InvalidDnsNameError),
    /// The gateway has no valid certificate. Checked first, because in TLS 1.3 the client would
    /// learn of the rejection only after it has sent data.
    #[error("the gateway has no valid certificate")]
    NoIdentity,
    /// The server was not verified. Cannot happen after a successful handshake.
    #[error("the server was not verified")]
    Unverified,
    /// The TLS configuration is invalid.
    #[error("cannot set up TLS")]
    Setup(#[source] TrustError),
    /// The error of a handshake for which several connections waited.
    #[error(transparent)]
    Shared(Arc<Self>),
}

impl DialError {
    /// How to count the error for the target's health; `None` if the cause is in this gateway.
    pub fn failure(&self) -> Option<Failure> {
        match self {
            Self::TimedOut(_) | Self::HandshakeTimedOut(_) => Some(Failure::NoResponse),
            Self::Connect(_) | Self::Handshake(_) => Some(Failure::Refused),
            Self::NoSourcePort
            | Self::TooManyFiles
            | Self::ServerName(_)
            | Self::NoIdentity
            | Self::Unverified
            | Self::Setup(_) => None,
            Self::Shared(error) => error.failure(),
        }
    }

    /// The limit of this gateway that has caused the error.
    pub fn reached_limit(&self) -> Option<RefusalReason> {
        match self {
            Self::NoSourcePort => Some(RefusalReason::NoSourcePort),
            Self::TooManyFiles => Some(RefusalReason::TooManyFiles),
            Self::Shared(error) => error.reached_limit(),
            _ => None,
        }
    }
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        if is_out_of_files(&error) {
            return Self::TooManyFiles;
        }
        Self::Connect(error)
    }
}

/// Whether the process or the machine has reached its limit of open files.
pub fn is_out_of_files(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EMFILE | Errno::ENFILE))
}

/// Who sends the first data of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstData {
    /// The gateway, as soon as it is connected.
    Ours,
    /// Possibly the server.
    Unknown,
}

/// Opens a TCP connection within `limit`.
pub async fn connect_tcp(
    address: SocketAddr,
    first: FirstData,
    limit: Duration,
) -> Result<TcpStream, DialError> {
    connect_prepared(address, first, limit, |_| ()).await
}

/// The same with a socket whose options `prepare` sets.
pub async fn connect_prepared(
    address: SocketAddr,
    first: FirstData,
    limit: Duration,
    prepare: impl Fn(&TcpSocket),
) -> Result<TcpStream, DialError> {
    let socket = || new_socket(address, first).inspect(&prepare);
    finish_connect(source_port::connect(socket, address), limit).await
}

/// The same with a socket that the caller has created, and a source port that the kernel chooses.
pub async fn connect_socket(
    socket: TcpSocket,
    address: SocketAddr,
    first: FirstData,
    limit: Duration,
) -> Result<TcpStream, DialError> {
    delay_acknowledgment(&socket, first);
    finish_connect(socket.connect(address).err_into(), limit).await
}

fn new_socket(address: SocketAddr, first: FirstData) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    delay_acknowledgment(&socket, first);
    Ok(socket)
}

/// If the first data is ours, it also confirms the connection, which saves a packet.
fn delay_acknowledgment(socket: &TcpSocket, first: FirstData) {
    if first == FirstData::Ours {
        let _slower = SockRef::from(socket).set_tcp_quickack(false);
    }
}

async fn finish_connect(
    connecting: impl Future<Output = Result<TcpStream, DialError>>,
    limit: Duration,
) -> Result<TcpStream, DialError> {
    // Boxed, because the task of a connection keeps the size of its largest state.
    let stream = timeout(limit, Box::pin(connecting))
        .await
        .map_err(|_elapsed| DialError::TimedOut(limit))??;
    set_socket_options(&stream);
    Ok(stream)
}

/// Disables Nagle's algorithm and enables keep-alive. Connections inherit these options from their
/// listener, and also work without them.
pub fn set_socket_options(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    let _nodelay = socket.set_tcp_nodelay(true);
    let _keepalive = socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE),
    );
}

/// Identity and bundles for handshakes.
#[derive(Debug, Clone, Copy)]
pub struct Credentials<'a> {
    /// Identity of the proxy.
    pub identity: &'a SharedIdentity,
    /// Bundles that peers are verified against.
    pub bundles: &'a SharedBundles,
}

/// The target of an mTLS connection.
#[derive(Debug, Clone, Copy)]
pub struct MtlsTarget<'a> {
    /// Address of the endpoint or gateway.
    pub address: SocketAddr,
    /// Server name to send.
    pub sni: &'a str,
    /// The trust domain that the server must belong to.
    pub trust_domain: &'a TrustDomain,
    /// The identities that are accepted in this trust domain.
    pub expect: &'a ExpectedPeer,
}

/// Connects and completes the TLS handshake; `limit` applies to each of the two steps.
pub async fn connect_mtls(
    path: &Arc<PeerPath>,
    target: MtlsTarget<'_>,
    credentials: Credentials<'_>,
    limit: Duration,
) -> Result<(PeerStream, VerifiedPeer), DialError> {
    let [_tunnel, alpn @ ..] = OFFERED_ALPN;
    path.hedge(|| {
        handshake(
            path.connect(target.address, limit),
            target,
            credentials,
            limit,
            &alpn,
        )
    })
    .await
}

/// The same if the gateway may forward the connection to a workload. With `is_http`, its sidecar
/// enforces the policies for requests. `key` is the client, for session affinity.
pub async fn connect_workload(
    path: &Arc<PeerPath>,
    target: MtlsTarget<'_>,
    credentials: Credentials<'_>,
    limit: Duration,
    is_http: bool,
    key: Option<ClientKey>,
) -> Result<(PeerStream, VerifiedPeer), DialError> {
    let connect = || path.connect(target.address, limit);
    let key = key.map(ClientKey::to_alpn);
    let further = Vec::from_iter(
        key.as_deref()
            .into_iter()
            .chain(path.is_proxied().then_some(PROXIED_ALPN)),
    );

    path.hedge(|| handshake_with_workload(connect, target, credentials, limit, is_http, &further))
        .await
}

/// The same on a connection that `connect` opens, with further ALPN protocols.
///
/// A port that allows plaintext passes a late ClientHello to its application. So a handshake that
/// fails after that time is repeated.
pub async fn handshake_with_workload<
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Result<S, DialError>>,
>(
    connect: impl Fn() -> F,
    target: MtlsTarget<'_>,
    credentials: Credentials<'_>,
    limit: Duration,
    is_http: bool,
    further: &[&str],
) -> Result<(TlsStream<S>, VerifiedPeer), DialError> {
    let [_tunnel, mesh @ ..] = OFFERED_ALPN;
    let alpn = [is_http.then_some(HTTP_ALPN).as_slice(), &mesh, further].concat();
    let mut repeats = 0..MAX_REPEATS;

    loop {
        let started = Instant::now();
        match handshake(connect(), target, credentials, limit, &alpn).await {
            Err(DialError::Handshake(error))
                if started.elapsed() >= DETECTION_TIME && repeats.next().is_some() =>
            {
                tracing::info!(address = %target.address, %error, "repeating a slow TLS handshake");
            }
            result => return result,
        }
    }
}

/// The same, but the gateway may choose [`TUNNEL_ALPN`].
pub async fn connect_gateway(
    path: &Arc<PeerPath>,
    target: MtlsTarget<'_>,
    credentials: Credentials<'_>,
    limit: Duration,
) -> Result<(PeerStream, VerifiedPeer), DialError> {
    path.hedge(|| {
        handshake(
            path.connect(target.address, limit),
            target,
            credentials,
            limit,
            &OFFERED_ALPN,
        )
    })
    .await
}

/// Completes the TLS handshake on the connection that `stream` opens.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: impl Future<Output = Result<S, DialError>>,
    target: MtlsTarget<'_>,
    credentials: Credentials<'_>,
    limit: Duration,
    alpn: &[&str],
) -> Result<(TlsStream<S>, VerifiedPeer), DialError> {
    if credentials
        .identity
        .get()
        .is_none_or(|identity| identity.not_after() <= SystemTime::now())
    {
        return Err(DialError::NoIdentity);
    }

    let authorizer = Arc::new(PeerRecorder::expecting(target.trust_domain, target.expect));
    let config = client_config(ClientTls {
        identity: Some(credentials.identity.clone()),
        server: ServerAuth::Bundles {
            bundles: credentials.bundles.clone(),
            authorize: authorizer.clone(),
        },
        alpn: alpn.iter().map(|name| name.as_bytes().to_vec()).collect(),
    })
    .map_err(DialError::Setup)?;

    let name = ServerName::try_from(target.sni.to_owned()).map_err(DialError::ServerName)?;
    let stream = stream.await?;

    let stream = timeout(limit, TlsConnector::from(config).connect(name, stream))
        .await
        .map_err(|_elapsed| DialError::HandshakeTimedOut(limit))?
        .map_err(|error| match authorizer.peer() {
            // The error of rustls does not say which server has responded.
            Some(peer) if !target.expect.accepts(target.trust_domain, &peer.id) => {
                let cause = format!("the server has the unexpected identity {}", peer.id);
                DialError::Handshake(io::Error::new(error.kind(), cause))
            }
            _ => DialError::Handshake(error),
        })?;

    // A successful handshake has verified the server.
    let server = authorizer.peer().ok_or(DialError::Unverified)?;
    Ok((stream, server.clone()))
}
