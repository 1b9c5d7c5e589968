//! The probe protocol: an echo of short messages over mTLS.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_data_plane::{ClusterTag, ExpectedPeer};
use east_west_gateway_data_path::dial::{self, DialError, MtlsTarget};
use east_west_gateway_data_path::link::{Loss, PeerPath, PeerStream};
use east_west_gateway_route::PROBE_NAME;
use east_west_gateway_route::health::Failure;
use east_west_gateway_route::pace::Pace;
use federation_model::{ClusterId, TrustDomain};
use federation_trust::infra::gateway_id;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::RemoteGateway;
use super::link::ProbeResult;
use super::records::{self, RecordSource};
use crate::proxy_state::ProxyState;

/// Number of messages. The fastest one counts, because delays have other causes than the link.
const MESSAGES: usize = 3;

/// Interval of the pings while the loss or the round trip of the path is in doubt.
const URGENT_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of messages that a gateway responds to on one connection.
const MAX_MESSAGES: usize = 256;
/// Maximum duration of a probe on the responding side. With the default interval, no connection
/// with pings lasts longer.
const RESPOND_TIMEOUT: Duration = Duration::from_secs(360);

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

/// Whether a probe error shows that the gateway is unusable. A gateway that responds and then
/// rejects or closes the probe can still forward TLS to the proxies of its pods.
pub fn failure(error: &PingError) -> Option<Failure> {
    match error {
        // A TLS alert proves that the gateway runs. A disconnect during the handshake does not.
        PingError::Dial(DialError::Handshake(cause))
            if cause.kind() != io::ErrorKind::InvalidData =>
        {
            Some(Failure::Refused)
        }
        PingError::Dial(
            error @ (DialError::TimedOut(_)
            | DialError::HandshakeTimedOut(_)
            | DialError::Connect(_)),
        ) => error.failure(),
        PingError::Dial(_) | PingError::Broken(_) => None,
        PingError::TimedOut(_) => Some(Failure::NoResponse),
    }
}

/// Completes a TLS handshake with the gateway of `domain` behind `peer`.
pub async fn connect(
    proxy: &ProxyState,
    path: &Arc<PeerPath>,
    peer: &RemoteGateway,
    domain: &TrustDomain,
) -> Result<PeerStream, PingError> {
    let expect = ExpectedPeer::OneOf(BTreeSet::from([gateway_id(domain)]));
    let tag = proxy
        .current()
        .and_then(|applied| applied.config.paths.tag_at(&peer.cluster, peer.address));
    let sni = &ClusterTag::prepend(tag, PROBE_NAME);

    let target = MtlsTarget {
        address: peer.address,
        sni,
        trust_domain: domain,
        expect: &expect,
    };

    let limit = path.timing().step_timeout(proxy.limits.dial());

    if tag.is_some() {
        // A forwarding gateway serves many clusters, whose repeated handshakes would keep it
        // overloaded.
        let stream = path.connect(peer.address, limit);
        return Ok(
            dial::handshake(stream, target, proxy.credentials(), limit, &["istio"])
                .await?
                .0,
        );
    }

    Ok(dial::connect_mtls(path, target, proxy.credentials(), limit)
        .await?
        .0)
}

/// Connects to that gateway, and measures the round trip.
pub(super) async fn probe(
    proxy: &ProxyState,
    path: &Arc<PeerPath>,
    peer: &RemoteGateway,
    domain: &TrustDomain,
) -> Result<(ProbeResult, PeerStream), PingError> {
    let started = Instant::now();
    let mut stream = connect(proxy, path, peer, domain).await?;
    let connected = started.elapsed();
    let mut round_trip = Duration::MAX;

    for _ in 0..MESSAGES {
        let limit = path.timing().silence_limit();
        let exchanged = timeout(limit, exchange(&mut stream))
            .await
            .map_err(|_| PingError::TimedOut(limit))?;
        let sample = exchanged.map_err(PingError::Broken)?;
        path.record_round_trip(sample);
        round_trip = round_trip.min(sample);
    }

    Ok((
        ProbeResult {
            connected: Some(connected),
            round_trip,
        },
        stream,
    ))
}

/// Pings until the gateway closes the connection, so that a working path is never silent. Returns
/// at once if the pace has no pings. `on_ping` returns whether the next one is urgent.
pub(super) async fn hold(
    mut stream: PeerStream,
    path: Arc<PeerPath>,
    pace: Pace,
    mut on_ping: impl FnMut(Duration, Loss) -> bool,
) {
    let Some(usual) = pace.pings else { return };
    let _pinger = pace.is_fast().then(|| path.add_pinger());
    let mut interval = usual;

    // The gateway sends nothing by itself.
    while timeout(interval, stream.read_u8()).await.is_err()
        && let Ok(sample) = exchange(&mut stream).await
    {
        let loss = path.record_ping(sample);
        interval = if on_ping(sample, loss) {
            URGENT_INTERVAL
        } else {
            usual
        };
    }
}

/// Sends one message and returns the time until its response.
async fn exchange(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Duration> {
    let sent = rand::random::<[u8; 8]>();
    let mut received = [0; 8];
    let started = Instant::now();
    stream.write_all(&sent).await?;
    stream.flush().await?;
    stream.read_exact(&mut received).await?;

    if received != sent {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the response differs from the message",
        ));
    }

    Ok(started.elapsed())
}

/// Returns the messages of a probe by a gateway of `cluster`, and answers its requests for records.
pub async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    records: &RecordSource,
    cluster: &ClusterId,
) {
    let responses = async {
        let mut message = [0; 8];
        for _ in 0..MAX_MESSAGES {
            if stream.read_exact(&mut message).await.is_err() {
                break;
            }
            if message == records::REQUEST {
                records.respond(&mut stream, cluster).await?;
            } else {
                stream.write_all(&message).await?;
            }
            stream.flush().await?;
        }

        stream.shutdown().await
    };

    // The other gateway evaluates the result.
    let _: Result<io::Result<()>, _> = timeout(RESPOND_TIMEOUT, responses).await;
}

#[cfg(test)]
mod tests {
    use federation_testkit::fixtures;

    use super::*;

    #[tokio::test]
    async fn gateway_returns_whole_messages_as_the_previous_release() {
        let mut response = Vec::new();
        respond(
            tokio::io::join(&b"message1message2message3partial"[..], &mut response),
            &RecordSource::default(),
            &"west".parse().unwrap(),
        )
        .await;
        fixtures::assert_unchanged("probe-echo.bin", response);
    }
}
