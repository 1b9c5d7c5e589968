//! Handles a connection of a local client.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::{ServicePortId, Target};
use east_west_gateway_data_path::detect::detect_http;
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_data_path::link::PeerStream;
use east_west_gateway_data_path::standard_metrics::{Reporter, SeriesKey};
use east_west_gateway_route::health::Failure;
use east_west_gateway_route::pick::{self, Choice, MAX_ATTEMPTS};
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_model::AppProtocol;
use federation_model::edge::TrafficProtocol;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::policies::ImportClient;
use super::upstream::{Upstream, connect_first, dial_target};
use super::{clients, peer_watchdog};
use crate::access_log::LoggedConnection;
use crate::listen::Accepted;
use crate::metrics::{Direction, Mode};
use crate::proxy_state::ProxyState;
use crate::relay::{self, Close};
use crate::tls::preamble::{self, ConnectReply};
use crate::tracker::{CloseReason, ConnectionKind, TrackedConnection};
use crate::transport::Transport;
use crate::tunnel::NotOpened;

/// A local client that waits for its connection to an imported port.
struct LocalClient<'a> {
    address: SocketAddr,
    port: &'a ServicePortId,
    accepted_at: Instant,
    log: LoggedConnection,
}

/// An upstream that accepted the connection.
struct ConnectedUpstream {
    server: Upstream,
    tracked: TrackedConnection,
}

impl ConnectedUpstream {
    /// Counts the connection in the metrics and the traffic report, with the bytes that the
    /// upstream has already received.
    fn counted(
        self,
        proxy: &ProxyState,
        client: &LocalClient<'_>,
        target: &Target,
        protocol: AppProtocol,
        sent_bytes: usize,
    ) -> Self {
        let Self {
            server,
            mut tracked,
        } = self;
        let port = client.port;

        tracked.log = client.log.clone();
        tracked.log.moved(relay::Direction::ToServer, sent_bytes);
        proxy
            .metrics
            .bytes(Direction::Egress)
            .from_client
            .inc_by(sent_bytes as u64);

        tracked.counted =
            proxy.count(|| SeriesKey::new(Reporter::Source, &port.service, server.peer()));
        if let Some(counted) = &tracked.counted {
            counted.moved(relay::Direction::ToServer, sent_bytes);
        }

        let mut key = proxy.traffic_key(
            client.address,
            &port.service,
            Some(&target.cluster),
            TrafficProtocol::Tcp,
        );
        // A sidecar with telemetry reports this connection for the graph, and knows its
        // requests.
        if server.peer().is_some_and(|peer| peer.description.is_some()) {
            key.traffic.edge = None;
        }

        let mut traffic = proxy
            .traffic
            .recorder
            .connected(key, client.accepted_at, sent_bytes);
        if matches!(protocol, AppProtocol::Http | AppProtocol::Http2) {
            traffic.expect_response();
        }

        Self {
            server,
            tracked: tracked.with_traffic(traffic),
        }
    }
}

pub(super) async fn handle(proxy: Arc<ProxyState>, accepted: Accepted, port: ServicePortId) {
    let accepted_at = Instant::now();
    let Accepted {
        stream: mut client,
        client: address,
    } = accepted;
    // A reset shows the client that the connection failed, instead of an empty response.
    relay::reset(&client);

    let admitted = clients::admit(
        &proxy,
        &proxy.egress_permits,
        Transport::Tcp,
        &port,
        address,
    )
    .await;
    let local = LocalClient {
        address,
        port: &port,
        accepted_at,
        log: proxy.log_egress(address, Transport::Tcp, &port),
    };

    let _permit = match admitted {
        Ok(permit) => permit,
        Err(reason) => {
            proxy.record_refusal(&local.log, reason);
            return;
        }
    };

    proxy.limit_socket(&client);
    match connect(&proxy, &mut client, &local).await {
        Ok(upstream) => relay_data(&proxy, client, upstream).await,
        Err(reason) => {
            proxy.record_refusal(&local.log, reason);

            if matches!(
                reason,
                RefusalReason::Unreachable | RefusalReason::NoEndpoint
            ) {
                let key = proxy.traffic_key(address, &port.service, None, TrafficProtocol::Tcp);
                proxy.traffic.recorder.failed(key);
                proxy
                    .count(|| SeriesKey::new(Reporter::Source, &port.service, None).failed(reason));
            }

            tracing::debug!(service = %port.service, port = port.port, reason = reason.label(), "outbound connection refused");
        }
    }
}

/// Connects to an upstream, in the order of preference. After a failure the next target is tried,
/// as long as no endpoint has received data from the client.
async fn connect(
    proxy: &Arc<ProxyState>,
    client: &mut TcpStream,
    local: &LocalClient<'_>,
) -> Result<ConnectedUpstream, RefusalReason> {
    let LocalClient { address, port, .. } = *local;
    let applied = proxy.current().ok_or(RefusalReason::NotReady)?;
    let import_client = ImportClient {
        transport: Transport::Tcp,
        port,
        address: address.ip(),
    };
    let outbound = import_client.listener(&applied.config)?;
    let outbound = outbound.as_ref();

    let health = |target: &Target| proxy.health.status(Some(port), target);
    let key = if outbound.sticky {
        Some(ClientKey::of(address.ip()))
    } else {
        None
    };
    let choice = Choice::new(rand::random(), key);
    let mut order = pick::targets(outbound, choice, MAX_ATTEMPTS, health);
    proxy
        .egress_affinity
        .prefer_target((port, key), outbound, health, &mut order);
    let mut order = order.into_iter();

    let mut buffered = Vec::new();
    let needs_detection = outbound.app == AppProtocol::Undeclared
        && outbound
            .targets()
            .any(|target| target.via.reaches_workload());
    let is_http = needs_detection
        && detect_http(client, &mut buffered)
            .await
            .map_err(|_disconnected| RefusalReason::ClientClosed)?;

    let dial = |target| {
        local.log.count_attempt(&applied.config, target);
        dial_target(proxy, target, Some(address), is_http, key)
    };

    while let Some((target, mut server)) = connect_first(proxy, port, &mut order, dial).await {
        local.log.set_target(&applied.config, target);
        proxy.health.record_success(None, target);
        let kind = ConnectionKind::Outbound {
            port: port.clone(),
            client: address.ip(),
            is_target_local: target.cluster == applied.config.trust.cluster,
            server: server.peer().cloned().map(Box::new),
        };
        let tracked = match proxy.tracker.register(kind) {
            Ok(tracked) => tracked,
            // The gateway was revoked during the handshake. Another one may still be trusted.
            Err(CloseReason::TrustWithdrawn) => continue,
            Err(CloseReason::NoLongerAllowed(reason)) => return Err(reason),
            Err(_) => return Err(RefusalReason::UnknownName),
        };

        if target.cluster == applied.config.trust.cluster {
            tracked
                .endpoint_recorder()
                .record(Some(target.address.ip()));
        }

        // Without another target, the client gains nothing from a reset, and its connection can
        // outlast a short outage.
        let can_fail_over = outbound
            .targets()
            .any(|other| other.address != target.address || other.cluster != target.cluster);
        let watched = if can_fail_over {
            peer_watchdog::watch_peer(proxy, target)
        } else {
            None
        };
        let mut tracked = tracked.with_peer(watched);

        match send_buffered(client, key, &mut server, &mut buffered, &mut tracked).await {
            ConnectReply::Connected => {
                proxy.health.record_success(Some(port), target);
                let upstream = ConnectedUpstream { server, tracked };
                return Ok(upstream.counted(proxy, local, target, outbound.app, buffered.len()));
            }
            ConnectReply::Unreachable => {
                proxy
                    .health
                    .record_failure(HealthKey::new(Some(port), target), Failure::Refused);
                proxy
                    .traffic
                    .recorder
                    .attempt_failed(&port.service, &target.cluster);
            }
            ConnectReply::Refused => {
                local.log.update(|line| line.is_denied_by_exporter = true);
                tracing::debug!(address = %target.address, "the gateway refused the connection");
            }
            ConnectReply::Failed(error) if buffered.is_empty() => {
                tracing::debug!(address = %target.address, %error, "target closed the connection");
            }
            ConnectReply::Failed(_) => break,
            ConnectReply::ClientClosed => return Err(RefusalReason::ClientClosed),
        }
    }

    Err(RefusalReason::Unreachable)
}

/// Sends the buffered client data to an upstream and waits for the connect result if the upstream
/// is a gateway.
async fn send_buffered(
    client: &mut TcpStream,
    key: Option<ClientKey>,
    server: &mut Upstream,
    buffered: &mut Vec<u8>,
    tracked: &mut TrackedConnection,
) -> ConnectReply {
    let peer_activity = tracked.peer_activity().cloned();
    if let Some(peer_activity) = &peer_activity {
        peer_activity.data_sent();
    }

    let reply = async {
        match server {
            Upstream::Local(server) => preamble::connect_endpoint(server, buffered).await,
            Upstream::Remote(server, _) => {
                preamble::connect_gateway(client, key, server, buffered).await
            }
            Upstream::Tunnelled(Ok(server), _) => {
                preamble::connect_endpoint(server, buffered).await
            }
            Upstream::Tunnelled(Err(NotOpened::Refused), _) => ConnectReply::Refused,
            Upstream::Tunnelled(Err(NotOpened::Unreachable), _) => ConnectReply::Unreachable,
        }
    };

    let reply = tokio::select! {
        reply = reply => reply,
        reason = tracked.closed() => ConnectReply::Failed(std::io::Error::other(reason.label())),
    };

    if let Some(peer_activity) = &peer_activity {
        peer_activity.data_received();
    }

    reply
}

async fn relay_data(
    proxy: &ProxyState,
    mut client: TcpStream,
    ConnectedUpstream {
        server,
        mut tracked,
    }: ConnectedUpstream,
) {
    let mode = match &server {
        Upstream::Local(_) => Mode::Plain,
        Upstream::Remote(..) | Upstream::Tunnelled(..) => Mode::Originate,
    };
    let bytes = proxy.metrics.bytes(Direction::Egress);
    let limits = &proxy.relay_limits;
    let _open = proxy.metrics.connection_opened(Direction::Egress, mode);
    let client = &mut client;
    let tracked = &mut tracked;

    let outcome = match server {
        Upstream::Local(mut server) => {
            relay::relay(
                client,
                &mut server,
                &bytes,
                limits,
                tracked,
                relay::close_both,
            )
            .await
        }
        Upstream::Remote(mut server, _) => {
            relay::relay(client, &mut *server, &bytes, limits, tracked, close_remote).await
        }
        Upstream::Tunnelled(Ok(mut server), _) => {
            let set_close = |close: Close, client: &_, _stream: &_| close.set(client);
            relay::relay(client, &mut server, &bytes, limits, tracked, set_close).await
        }
        // Such an upstream has not accepted the connection.
        Upstream::Tunnelled(Err(_), _) => return,
    };

    proxy.record_close(&tracked.log, &outcome);
}

fn close_remote(close: Close, client: &TcpStream, server: &PeerStream) {
    close.set(client);
    server.get_ref().0.get_ref().set_close(close);
}
