//! The probe protocol: an echo of short messages over mTLS.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use east_west_gateway_data_path::dial::{self, DialError, MtlsTarget};
use east_west_gateway_route::PROBE_NAME;
use east_west_gateway_route::health::Failure;
use federation_model::TrustDomain;
use federation_model::data_plane::ExpectedPeer;
use federation_trust::infra::gateway_id;
use federation_trust::verify::VerifiedPeer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use super::link::ProbeResult;
use crate::proxy_state::ProxyState;

/// Number of messages. The fastest one counts, because delays have other causes than the link.
const MESSAGES: usize = 3;
/// Interval of the messages on a connection that is held open.
const HOLD_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of messages that a gateway responds to on one connection.
const MAX_MESSAGES: usize = 256;
/// Maximum duration of a probe on the responding side.
const RESPOND_TIMEOUT: Duration = Duration::from_secs(90);

/// Why a probe failed.
#[derive(Debug, thiserror::Error)]
pub enum PingError {
    /// The gateway is unreachable or has the wrong identity.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The gateway accepted the connection, but did not respond in time.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// The connection failed.
    #[error("connection failed")]
    Broken(#[source] io::Error),
}

/// Whether a probe error shows that the gateway is unusable. An older gateway may not support probes, but still relay
/// connections.
pub fn failure(error: &PingError) -> Option<Failure> {
    match error {
        // A TLS alert proves that the gateway runs. A disconnect during the handshake does not.
        PingError::Dial(DialError::Handshake(cause)) if cause.kind() != io::ErrorKind::InvalidData => {
            Some(Failure::Refused)
        }
        PingError::Dial(
            error @ (DialError::TimedOut(_) | DialError::HandshakeTimedOut(_) | DialError::Connect(_)),
        ) => error.failure(),
        PingError::Dial(_) | PingError::Broken(_) => None,
        PingError::TimedOut(_) => Some(Failure::NoResponse),
    }
}

/// Checks that the gateway of `domain` at `address` completes a TLS handshake.
pub async fn check_reachable(
    proxy: &ProxyState,
    address: SocketAddr,
    domain: &TrustDomain,
) -> Result<(), PingError> {
    let (mut stream, _) = connect(proxy, address, domain).await?;
    // Best effort: the handshake already proves that the gateway is reachable.
    let _ = stream.shutdown().await;
    Ok(())
}

async fn connect(
    proxy: &ProxyState,
    address: SocketAddr,
    domain: &TrustDomain,
) -> Result<(TlsStream<TcpStream>, VerifiedPeer), DialError> {
    let expect = ExpectedPeer::OneOf(BTreeSet::from([gateway_id(domain)]));
    let target = MtlsTarget { address, sni: PROBE_NAME, trust_domain: domain, expect: &expect };
    dial::connect_mtls(target, proxy.credentials(), proxy.limits.dial()).await
}

/// An open connection to a gateway that responded.
#[derive(Debug)]
pub(super) struct HeldProbe(TlsStream<TcpStream>);

/// Why a held connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldEnd {
    /// The duration has passed.
    Due,
    /// The gateway closed the connection. It stops, or runs an earlier release that closes it after 10 seconds.
    Closed,
    /// The gateway did not respond in time.
    NoResponse,
}

impl HeldProbe {
    /// Sends two messages per second for `duration`, so that the failure of the gateway or of the link is noticed between
    /// two probes. `limit` applies to each response.
    pub(super) async fn hold(&mut self, duration: Duration, limit: Duration) -> HoldEnd {
        let end = tokio::time::Instant::now() + duration;
        loop {
            let pause = tokio::time::sleep_until(end.min(tokio::time::Instant::now() + HOLD_INTERVAL));
            let mut unexpected = [0; 1];
            tokio::select! {
                // The gateway sends nothing by itself.
                _closed = self.0.read(&mut unexpected) => return HoldEnd::Closed,
                () = pause => {}
            }
            if tokio::time::Instant::now() >= end {
                // Best effort: the gateway also notices the end of the connection.
                let _ = timeout(limit, self.0.shutdown()).await;
                return HoldEnd::Due;
            }
            match timeout(limit, exchange(&mut self.0)).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) => return HoldEnd::Closed,
                Err(_) => return HoldEnd::NoResponse,
            }
        }
    }
}

/// Probes the gateway of `domain` at `address`. `limit` applies to the connection and again to the response.
pub(super) async fn probe(
    proxy: &ProxyState,
    address: SocketAddr,
    domain: &TrustDomain,
    limit: Duration,
) -> Result<(ProbeResult, HeldProbe), PingError> {
    let started = Instant::now();
    let connected = timeout(limit, connect(proxy, address, domain)).await;
    let (mut stream, _) = connected.map_err(|_elapsed| PingError::TimedOut(limit))??;
    let connected = started.elapsed();
    let measured = timeout(limit, measure(&mut stream)).await.map_err(|_| PingError::TimedOut(limit))?;
    let round_trip = measured.map_err(PingError::Broken)?;
    Ok((ProbeResult { connected, round_trip }, HeldProbe(stream)))
}

async fn measure(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Duration> {
    let mut fastest = Duration::MAX;
    for _ in 0..MESSAGES {
        fastest = fastest.min(exchange(stream).await?);
    }
    Ok(fastest)
}

/// Sends one message and returns the time until its response.
async fn exchange(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Duration> {
    let (sent, mut received) = (rand::random::<[u8; 8]>(), [0; 8]);
    let started = Instant::now();
    stream.write_all(&sent).await?;
    stream.flush().await?;
    stream.read_exact(&mut received).await?;
    if received != sent {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the response differs from the message"));
    }
    Ok(started.elapsed())
}

/// Returns the messages of another gateway's probe.
pub async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let responses = async {
        let mut message = [0; 8];
        for _ in 0..MAX_MESSAGES {
            if stream.read_exact(&mut message).await.is_err() {
                break;
            }
            stream.write_all(&message).await?;
            stream.flush().await?;
        }
        stream.shutdown().await
    };
    // The other gateway evaluates the result.
    let _: Result<io::Result<()>, _> = timeout(RESPOND_TIMEOUT, responses).await;
}
