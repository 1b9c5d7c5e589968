//! Opens a connection to the forwarding gateway for one of its clients, and serves it like an
//! accepted one.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_data_path::dial::DialError;
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::link::PeerPath;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forward::{Arrival, destination};
use east_west_gateway_route::pick::MAX_ATTEMPTS;
use federation_model::ClusterId;
use rand::seq::SliceRandom;
use tokio::io::AsyncWriteExt;
use tokio_util::sync::CancellationToken;

use super::wire::{Header, ReplicaId, Ticket, with_proxied};
use crate::access_log::{LoggedConnection, Path};
use crate::listen::ingress::Relayed;
use crate::listen::{self, hello};
use crate::metrics::Direction;
use crate::probe::RemoteGateway;
use crate::proxy_state::ProxyState;
use crate::tls::InboundConnection;
use crate::unverified::{Reservation, Step};

/// Serves the client whose first bytes are `hello`. `peer` has the reverse session. A session of
/// the client ends after `retired`.
pub(super) fn spawn(
    proxy: &Arc<ProxyState>,
    peer: RemoteGateway,
    client: (ReplicaId, Ticket),
    hello: Bytes,
    retired: CancellationToken,
) {
    let reservation = Reservation::default();
    reservation.enter(&proxy.unverified, Step::FirstBytes, peer.address);

    let log = proxy.access_log.begin(Direction::Ingress, peer.address);
    log.update(|line| {
        line.path = Some(Path::Reverse);
        line.via = Some(peer.cluster.clone());
    });

    let shared = Arc::clone(proxy);
    let connecting = async move {
        let connection = pin!(call_back(
            &shared,
            &peer,
            client,
            hello,
            &retired,
            reservation.clone(),
            log.clone()
        ));

        let result = reservation.run(connection).await;
        listen::finish_connecting(&shared, peer.address, &log, result)
    };
    proxy.connections.spawn(
        "callback",
        listen::run_relayed(Arc::clone(proxy), Box::pin(connecting)),
    );
}

async fn call_back(
    proxy: &Arc<ProxyState>,
    peer: &RemoteGateway,
    (replica, ticket): (ReplicaId, Ticket),
    hello: Bytes,
    retired: &CancellationToken,
    reservation: Reservation,
    log: LoggedConnection,
) -> Result<Option<Box<Relayed>>, RefusalReason> {
    let (hello, bytes) = hello::read_rest(&mut tokio::io::empty(), hello.into()).await?;
    let applied = proxy.current().ok_or(RefusalReason::NotReady)?;

    log.set_hello(&applied.config, &hello);

    // It fails for all other destinations than this cluster.
    destination(&applied.config, &hello, Arrival::Callback)?;

    let dial = |path: Arc<PeerPath>, address, limit| async move {
        path.hedge(|| path.connect_tcp(address, limit)).await
    };
    let connected = Box::pin(connect_any(proxy, &peer.cluster, Some(peer.address), dial)).await;
    let (peer, mut stream) = connected.map_err(|_| RefusalReason::Unreachable)?;
    let header = Header {
        replica,
        ticket: Some(ticket),
    };

    let is_proxied = proxy.peers.path(&peer).is_proxied();
    stream
        .write_all(&with_proxied(is_proxied, &header.encode()))
        .await
        .map_err(|_| RefusalReason::Unreachable)?;

    // The forwarding gateway could name any client address, so this one is its own, as behind a
    // load balancer with SNAT.
    let inbound = InboundConnection {
        stream,
        client: peer.address,
        bytes,
        hello,
        is_proxied,
        reservation,
        log,
    };

    listen::route(proxy, applied, inbound, retired).await
}

/// Dials the gateways of a cluster in `reverse_to`, the healthy ones first. `dial` also gets the
/// timeout of each step. Fails with the first error.
///
/// A callback does not verify its server. So it prefers the address of its `session`, and otherwise
/// dials only verified addresses.
pub(super) async fn connect_any<S, F: Future<Output = Result<S, DialError>>>(
    proxy: &ProxyState,
    cluster: &ClusterId,
    session: Option<SocketAddr>,
    dial: impl Fn(Arc<PeerPath>, SocketAddr, Duration) -> F,
) -> Result<(RemoteGateway, S), DialError> {
    let peer = |address| RemoteGateway {
        cluster: cluster.clone(),
        address,
    };
    let addresses = proxy
        .current()
        .and_then(|applied| applied.config.paths.reverse_to.get(cluster).cloned());

    let mut order = Vec::from_iter(addresses.unwrap_or_default());
    order.retain(|address| {
        session
            .is_none_or(|session| session == *address || proxy.links.is_verified(&peer(*address)))
    });
    order.shuffle(&mut rand::rng());

    order.sort_by_cached_key(|address| {
        (
            proxy.health.status(None, &peer(*address)),
            Some(*address) != session,
        )
    });

    let mut order = order.into_iter().take(MAX_ATTEMPTS);
    let first_error = OnceLock::new();

    let next = || {
        order.next().map(|address| {
            (
                address,
                proxy.peers.path(&peer(address)).timing().attempt_delay(),
            )
        })
    };

    let attempt = |address| {
        let path = proxy.peers.path(&peer(address));
        let limit = path.timing().step_timeout(proxy.limits.dial());
        dial(path, address, limit)
    };

    // The probes of these addresses record their health.
    let record = |_, outcome| {
        if let DialOutcome::Failed(error) = outcome {
            drop(first_error.set(error));
        }
    };

    let connected = race(next, attempt, record).await;
    connected
        .map(|(address, stream)| (peer(address), stream))
        .ok_or_else(|| {
            first_error.into_inner().unwrap_or_else(|| {
                DialError::Connect(std::io::Error::other("the cluster has no gateway address"))
            })
        })
}
