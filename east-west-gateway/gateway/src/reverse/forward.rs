//! Forwards the TLS of a client to another cluster. The gateway reads nothing but the ClientHello.

use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{ClusterTag, GatewayConfig, Target};
use bytes::Bytes;
use east_west_gateway_route::forward::Arrival;
use east_west_gateway_route::pick::{self, Choice, MAX_ATTEMPTS};
use east_west_gateway_route::records::RecordPosition;
use east_west_gateway_route::{RefusalReason, sni};
use federation_model::ClusterId;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::copy::Side;
use super::registry::Callback;
use super::wire::with_proxied;
use crate::access_log::Path;
use crate::egress::upstream::{connect_first, peer_of};
use crate::forwarded::{ForwardGuard, Purpose};
use crate::listen::ingress::{Relayed, refusal};
use crate::proxy_state::ProxyState;
use crate::relay::Direction;
use crate::tls::InboundConnection;
use crate::tracker::ConnectionKind;

/// The ClientHellos of all clients share a session. With a post-quantum key share, one has about 2
/// KiB.
const MAX_HELLO: usize = 8 * 1024;

/// Connects a client with a callback from `cluster`.
pub(crate) async fn to_reverse_session(
    proxy: &Arc<ProxyState>,
    cluster: &ClusterId,
    arrival: Arrival,
    inbound: InboundConnection,
) -> Result<Box<Relayed>, RefusalReason> {
    let InboundConnection {
        stream: mut client,
        client: address,
        bytes,
        reservation,
        log,
        ..
    } = inbound;
    log.update(|line| {
        line.path = Some(Path::Forwarded);
        line.server_cluster = Some(cluster.clone());
    });

    if bytes.len() > MAX_HELLO {
        return Err(RefusalReason::LongHello);
    }
    // Any client can reach the public listener, so its limits must not count local clients.
    let is_relayed = arrival == Arrival::Public;
    let purpose = if is_relayed {
        Purpose::Relay(cluster.clone())
    } else {
        Purpose::Outbound
    };
    purpose.check_limits(proxy, address)?;
    reservation.enter(&proxy.unverified, purpose.handshake_step(), address);

    let mut tracked = proxy
        .tracker
        .register(ConnectionKind::Forwarded(
            is_relayed.then(|| cluster.clone()),
        ))
        .map_err(refusal)?;
    let hello = Bytes::from(bytes);
    let limit = Duration::from_secs(proxy.limits.handshake_seconds);
    let callback = tokio::select! {
        callback = timeout(limit, proxy.reverse_from.request_callback(cluster, hello.clone())) => callback,
        // Callbacks for clients that have given up would keep an overloaded gateway busy.
        true = has_closed(&client, &hello) => return Err(RefusalReason::ClientClosed),
    };
    let Callback {
        stream,
        response,
        is_proxied,
    } = callback
        .ok()
        .flatten()
        .ok_or(RefusalReason::NoReverseSession)?;
    let server = TcpStream::from_std(stream).map_err(|_| RefusalReason::Unreachable)?;
    let guard = ForwardGuard::new(proxy, purpose, address, &reservation);
    if !response.is_empty() {
        guard.observe(Direction::ToClient, &response)?;
    }

    client
        .write_all(&response)
        .await
        .map_err(|_| RefusalReason::ClientClosed)?;
    let counters = proxy.metrics.forwarded_bytes(cluster);
    counters.from_client.inc_by(hello.len() as u64);
    counters.to_client.inc_by(response.len() as u64);
    log.moved(Direction::ToServer, hello.len());
    log.moved(Direction::ToClient, response.len());
    tracked.log = log;

    let sides = [
        Side::new(client, inbound.is_proxied, &hello, &response),
        Side::new(server, is_proxied, &response, &hello),
    ];
    Ok(Relayed::forwarded(sides, tracked, guard, Some(counters)))
}

/// Whether nothing but a FIN, or the mark that replaces it, follows the first bytes of a client.
async fn has_closed(client: &TcpStream, first: &[u8]) -> bool {
    let mut next = [0];
    !matches!(client.peek(&mut next).await, Ok(1))
        || RecordPosition::after(first).advance(&next) == 0
}

/// Connects a local client that cannot use the HTTP proxy with the cluster of `tag`. It dials only
/// the targets that it has for its own clients of the service, so the same policy applies.
pub(crate) async fn to_target(
    proxy: &Arc<ProxyState>,
    config: &GatewayConfig,
    tag: ClusterTag,
    inbound: InboundConnection,
) -> Result<Box<Relayed>, RefusalReason> {
    inbound.log.update(|line| {
        line.path = Some(Path::Forwarded);
        line.server_cluster = None;
    });

    let (port, _subset) = sni::parse(inbound.hello.server_name.as_deref().unwrap_or_default())?;
    let import = config.egress.get(&port).ok_or(RefusalReason::UnknownName)?;
    Purpose::Outbound.check_limits(proxy, inbound.client)?;

    let health = |target: &Target| proxy.health.status(Some(&port), target);
    let all = pick::targets(
        import,
        Choice::new(rand::random(), None),
        usize::MAX,
        health,
    );

    // The client could send anything to an address that is not a gateway. The address of this
    // listener would make a loop.
    let is_usable = |target: &&Target| {
        ClusterTag::of(&target.cluster) == tag && proxy.links.is_verified(&peer_of(target))
    };

    let mut order = all
        .into_iter()
        .filter(is_usable)
        .take(MAX_ATTEMPTS)
        .collect::<Vec<_>>()
        .into_iter();

    let dial = |target: &Target| {
        let path = proxy.peers.path(&peer_of(target));
        let address = target.address;
        async move {
            path.connect_tcp(address, path.timing().step_timeout(proxy.limits.dial()))
                .await
        }
    };

    let (target, mut server) = connect_first(proxy, &port, &mut order, dial)
        .await
        .ok_or(RefusalReason::Unreachable)?;
    let is_proxied = proxy.peers.path(&peer_of(target)).is_proxied();
    server
        .write_all(&with_proxied(is_proxied, &inbound.bytes))
        .await
        .map_err(|_| RefusalReason::Unreachable)?;

    let mut tracked = proxy
        .tracker
        .register(ConnectionKind::Forwarded(None))
        .map_err(refusal)?;
    let counters = proxy.metrics.forwarded_bytes(&target.cluster);
    counters.from_client.inc_by(inbound.bytes.len() as u64);

    inbound.log.update(|line| {
        line.server_cluster = Some(target.cluster.clone());
        line.upstream = Some(target.address);
    });
    inbound.log.moved(Direction::ToServer, inbound.bytes.len());
    tracked.log = inbound.log;

    let guard = ForwardGuard::new(
        proxy,
        Purpose::Outbound,
        inbound.client,
        &inbound.reservation,
    );

    let sides = [
        Side::direct(inbound.stream),
        Side::new(server, is_proxied, &[], &inbound.bytes),
    ];
    Ok(Relayed::forwarded(sides, tracked, guard, Some(counters)))
}
