//! Accepts connections from other clusters, reads their ClientHello, and routes them by SNI.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::machine::{AGENT_NAME, TUNNEL_NAME};
use east_west_gateway_data_path::dial::is_out_of_files;
use east_west_gateway_route::decide::offers_session;
use east_west_gateway_route::forward::{Arrival, Destination, destination};
use east_west_gateway_route::forwarded_handshake::is_lone_hello;
use east_west_gateway_route::{Decision, RefusalReason, decide};
use federation_kit::drain::DrainWatcher;
use futures::FutureExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

mod first_bytes;
pub mod hello;
pub(crate) mod ingress;
pub mod lingering_close;
pub(crate) mod session_threads;
pub mod threads;

pub use lingering_close::lingering_close;

use self::first_bytes::Opening;
use self::ingress::Relayed;
use crate::access_log::LoggedConnection;
use crate::applied_config::AppliedConfig;
use crate::metrics::Direction;
use crate::proxy_state::ProxyState;
use crate::reverse::{self, forward};
use crate::tls::InboundConnection;
use crate::unverified::{Reservation, Step};

/// Pause after an error that does not concern a single client, such as too many open files.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What clients of a listener speak.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InboundProtocol {
    /// mTLS with the service as its SNI.
    Mesh,
    Hbone,
    /// TLS of local clients for other clusters, and what other replicas hand over.
    Internal,
}

/// An accepted connection.
#[derive(Debug)]
pub struct Accepted {
    /// The connection.
    pub stream: TcpStream,
    /// The address of its client.
    pub client: SocketAddr,
}

/// Accepts connections until the drain begins. Then the listener closes, and open connections
/// continue.
pub async fn serve(
    listener: TcpListener,
    protocol: InboundProtocol,
    proxy: Arc<ProxyState>,
    drain: DrainWatcher,
) {
    let next = || accept(&listener, &proxy);
    let spawn = |accepted| {
        let handled = handle(Arc::clone(&proxy), protocol, accepted);
        proxy.connections.spawn("ingress connection", handled);
    };

    loop {
        tokio::select! {
            accepted = next() => spawn(accepted),
            () = drain.wait() => break,
        }
    }

    // The kernel would reset the connections that still wait.
    while let Some(accepted) = next().now_or_never() {
        spawn(accepted);
    }
}

/// Accepts the next connection. Its task must count it against a limit before it waits for
/// anything.
pub async fn accept(listener: &TcpListener, proxy: &ProxyState) -> Accepted {
    loop {
        match listener.accept().await {
            Ok((stream, client)) => return Accepted { stream, client },
            Err(error) => {
                proxy.metrics.accept_failures.inc();
                if is_out_of_files(&error) {
                    proxy
                        .metrics
                        .reached_limits
                        .record(RefusalReason::TooManyFiles);
                }
                tracing::warn!(%error, "cannot accept connections, retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn handle(
    proxy: Arc<ProxyState>,
    protocol: InboundProtocol,
    accepted: Accepted,
) -> impl Future<Output = ()> {
    run_relayed(
        Arc::clone(&proxy),
        Box::pin(connect(proxy, protocol, accepted)),
    )
}

/// A relayed connection remains, so it should not need the memory of what came before. That is why
/// `connecting` is in a box.
#[allow(
    clippy::manual_async_fn,
    reason = "an `async` function holds its arguments twice"
)]
pub(crate) fn run_relayed(
    proxy: Arc<ProxyState>,
    connecting: Pin<Box<impl Future<Output = Option<Box<Relayed>>>>>,
) -> impl Future<Output = ()> {
    async move {
        if let Some(mut relayed) = connecting.await {
            relayed.run(&proxy).await;
        }
    }
}

async fn connect(
    proxy: Arc<ProxyState>,
    protocol: InboundProtocol,
    accepted: Accepted,
) -> Option<Box<Relayed>> {
    let Accepted { stream, client } = accepted;
    let step = if protocol == InboundProtocol::Internal {
        Step::Internal
    } else {
        Step::FirstBytes
    };
    let reservation = Reservation::default();
    reservation.enter(&proxy.unverified, step, client);
    let log = proxy.access_log.begin(Direction::Ingress, client);

    let connection = pin!(ingress(
        &proxy,
        protocol,
        stream,
        client,
        reservation.clone(),
        &log
    ));
    finish_connecting(&proxy, client, &log, reservation.run(connection).await)
}

/// Counts and logs a refusal.
pub(crate) fn finish_connecting(
    proxy: &ProxyState,
    client: SocketAddr,
    log: &LoggedConnection,
    result: Result<Option<Box<Relayed>>, RefusalReason>,
) -> Option<Box<Relayed>> {
    match result {
        Ok(relayed) => relayed,
        Err(reason) => {
            proxy.record_refusal(log, reason);
            tracing::debug!(peer = %client, reason = reason.label(), "connection refused");
            None
        }
    }
}

/// Handles a connection. If it must be relayed, it is only connected. Rare steps are boxed, so that
/// other connections do not pay for them.
async fn ingress(
    proxy: &Arc<ProxyState>,
    protocol: InboundProtocol,
    stream: TcpStream,
    client: SocketAddr,
    reservation: Reservation,
    log: &LoggedConnection,
) -> Result<Option<Box<Relayed>>, RefusalReason> {
    let arrival = if protocol == InboundProtocol::Internal {
        Arrival::Internal
    } else {
        Arrival::Public
    };

    let mut inbound = match first_bytes::read(proxy, arrival, stream, client, reservation).await? {
        Opening::HealthCheck => return Ok(None),
        Opening::Reverse(connection) => {
            return Box::pin(reverse::accept::accept(proxy, arrival, connection)).await;
        }
        Opening::Tls(inbound) => inbound,
    };

    let applied = proxy.current().ok_or(RefusalReason::NotReady)?;
    if proxy.identity.get().is_none() {
        return Err(RefusalReason::NotReady);
    }

    // A load balancer may have named another client.
    log.update(|line| line.client = inbound.client);
    log.set_hello(&applied.config, &inbound.hello);
    inbound.log = log.clone();

    if protocol == InboundProtocol::Hbone {
        return ingress::serve_session(proxy, applied, inbound, &proxy.draining)
            .await
            .map(|()| None);
    }

    match destination(&applied.config, &inbound.hello, arrival)? {
        Destination::Local => {}
        Destination::Reverse(cluster) => {
            return Box::pin(forward::to_reverse_session(
                proxy, cluster, arrival, inbound,
            ))
            .await
            .map(Some);
        }
        Destination::Outbound(tag) => {
            return Box::pin(forward::to_target(proxy, &applied.config, tag, inbound))
                .await
                .map(Some);
        }
    }

    match (&proxy.machines, inbound.hello.server_name.as_deref()) {
        (Some(machines), Some(AGENT_NAME)) => machines
            .forward_to_agent(proxy, inbound)
            .await
            .map(|()| None),
        (Some(machines), Some(TUNNEL_NAME)) => machines
            .tunnel(proxy, applied, inbound)
            .await
            .map(|()| None),
        _ => route(proxy, applied, inbound, &proxy.draining).await,
    }
}

/// Handles a connection to this cluster. If it is a session, it takes no new connections after
/// `retired`.
pub(crate) async fn route(
    proxy: &Arc<ProxyState>,
    applied: Arc<AppliedConfig>,
    inbound: InboundConnection,
    retired: &CancellationToken,
) -> Result<Option<Box<Relayed>>, RefusalReason> {
    match decide(&applied.config, &inbound.hello, rand::random()) {
        // A sidecar treats what it cannot inspect as plaintext for its application.
        Decision::Relay { .. } if !is_lone_hello(&inbound.bytes) => {
            ingress::refuse(
                proxy,
                Arc::clone(&applied),
                RefusalReason::MalformedHello,
                inbound,
            )
            .await?;
        }
        Decision::Relay {
            target,
            mut endpoints,
        } => {
            ingress::prefer_last_endpoint(proxy, &applied.config, &inbound.hello, &mut endpoints);
            return ingress::relay(proxy, target, &endpoints, inbound)
                .await
                .map(Some);
        }
        // Sent for every server name, because such a client cannot complete a handshake.
        Decision::Refuse(RefusalReason::OldVersion) => {
            lingering_close::send_alert(inbound.stream, &lingering_close::PROTOCOL_VERSION).await;
            return Err(RefusalReason::OldVersion);
        }
        // In a session, the name matters only for each connection.
        Decision::Terminate { .. } | Decision::Refuse(_) if offers_session(&inbound.hello) => {
            let shared = Arc::clone(proxy);
            let retired = retired.clone();
            let serve = |inbound| async move {
                ingress::serve_session(&shared, applied, inbound, &retired).await
            };

            Box::pin(proxy.session_threads.run(inbound, serve)).await?;
        }
        Decision::Terminate { target, subset } => {
            ingress::terminate(proxy, Arc::clone(&applied), (target, subset), inbound).await?;
        }
        Decision::Probe => ingress::respond_to_probe(proxy, Arc::clone(&applied), inbound).await?,
        Decision::Refuse(reason) => {
            ingress::refuse(proxy, Arc::clone(&applied), reason, inbound).await?
        }
    }

    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Thousands of idle connections are common. The allocator has blocks of 640 bytes, and the
    /// task adds 8 to this future.
    #[test]
    fn open_connections_need_little_memory() {
        fn size<A, B, C, F>(_: fn(A, B, C) -> F) -> usize {
            size_of::<F>()
        }
        assert!(size(handle) <= 632, "{} bytes", size(handle));
    }
}
