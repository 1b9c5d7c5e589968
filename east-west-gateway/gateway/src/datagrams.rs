//! UDP between clusters.
//!
//! Datagrams of the same client to the same service port are a session: they go to one endpoint,
//! and its answers come back to the client. A session ends when it is idle, and when a new
//! configuration no longer lists its endpoint or target.
//!
//! Between gateways, each session is a stream that carries the datagrams as capsules (RFC 9298). A
//! datagram that a receiver cannot accept immediately is dropped, because for most programs a late
//! one is worth less than a lost one.

mod capsule;
pub mod egress;
pub mod ingress;
mod link;

use std::io;
use std::pin::pin;
use std::time::Duration;

use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_route::health::Failure;
use prometheus_client::metrics::counter::Counter;

use crate::metrics::{Direction, Mode};
use crate::proxy_state::ProxyState;
use crate::relay::{self, Activity, Flow, RelayLimits, RelayOutcome};
use crate::tracker::{CloseReason, TrackedConnection};
use link::Link;

/// How long a session without datagrams stays at least. Clients of DNS open one for each query.
const SHORT_IDLE: Duration = Duration::from_secs(2);

/// Forwards the datagrams of a session until it ends.
async fn relay(
    proxy: &ProxyState,
    direction: Direction,
    [mut client, mut server]: [Link; 2],
    mut tracked: TrackedConnection,
) {
    let bytes = proxy.metrics.bytes(direction);
    let _open = proxy.metrics.connection_opened(direction, Mode::Datagrams);
    let activity = Activity::new(&mut tracked);

    let outcome = {
        let dropped = &proxy.metrics.datagrams_dropped;
        let mut copy = pin!(copy(
            &mut client,
            &mut server,
            relay::flows(&activity, &bytes),
            dropped
        ));

        let until_idle = async {
            let longest = proxy.limits.udp_idle();
            let mut limits = RelayLimits {
                idle: SHORT_IDLE.min(longest),
                lifetime: None,
            };

            loop {
                match relay::run_with_limits(copy.as_mut(), &activity, &limits, &mut tracked).await
                {
                    RelayOutcome::Idle
                        if limits.idle < longest && !proxy.is_short_of_sessions() =>
                    {
                        limits.idle = longest.min(limits.idle + SHORT_IDLE);
                    }
                    outcome => break outcome,
                }
            }
        };

        tokio::select! {
            outcome = until_idle => outcome,
            // Clients do not notice that another gateway takes over.
            () = proxy.draining.cancelled() => RelayOutcome::Closed(CloseReason::Draining),
        }
    };

    if let Link::Endpoint(socket) = &server
        && let Ok(address) = socket.peer_addr()
    {
        match &outcome {
            RelayOutcome::Failed(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                proxy
                    .health
                    .record_failure(HealthKey::all_ports(address), Failure::Refused);
            }
            _ => proxy.health.record_success(None, address),
        }
    }

    client.close().await;
    server.close().await;
    proxy.record_close(&tracked.log, &outcome);
}

/// Forwards datagrams until one side ends the session.
async fn copy(
    client: &mut Link,
    server: &mut Link,
    (up, down): (Flow<'_>, Flow<'_>),
    dropped: &Counter,
) -> io::Result<()> {
    loop {
        let (datagram, to, flow) = tokio::select! {
            datagram = client.receive() => (datagram?, &mut *server, up),
            datagram = server.receive() => (datagram?, &mut *client, down),
        };
        let Some(datagram) = datagram else {
            return Ok(());
        };

        if to.send(&datagram)? {
            flow.moved(datagram.len());
        } else {
            dropped.inc();
        }
    }
}

#[cfg(test)]
mod tests;
