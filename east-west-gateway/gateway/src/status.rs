//! The `/status` page: the current state of the gateway as JSON.

use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{ExportedPort, GatewayConfig, ServicePortId};
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_route::health::Failure;
use federation_model::export::ExportScope;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::config_source::AgentStatus;
use crate::egress::{EgressState, ListenerState, ListenerStatus};
use crate::metrics::Direction;
use crate::probe::{Link, RemoteGateway};
use crate::proxy_state::ProxyState;
use crate::transport::Transport;
use crate::tunnel::client::PoolStatus;

/// The sources of the status page.
#[derive(Debug, Clone)]
pub struct StatusPage {
    /// Name of the gateway.
    pub name: String,
    /// State of the data plane.
    pub proxy: Arc<ProxyState>,
    /// State of the egress listeners.
    pub egress: watch::Receiver<EgressState>,
    /// Connection to the agent.
    pub agent_status: watch::Receiver<AgentStatus>,
}

impl StatusPage {
    /// Renders the current state.
    pub fn render(&self) -> Value {
        let applied = self.proxy.current();
        let config = applied.as_ref().map(|applied| &applied.config);
        let agent_status = self.agent_status.borrow().clone();
        let identity = self.proxy.identity.get();

        json!({
            "gateway": self.name,
            "cluster": config.map(|config| config.trust.cluster.to_string()),
            "version": applied.as_ref().map(|applied| applied.version.clone()),
            "agent": { "connected": agent_status.connected, "problem": agent_status.problem },
            "identity": identity.map(|identity| json!({
                "id": identity.id().to_string(),
                "not_after": unix_seconds(identity.not_after()),
            })),
            "ingress": config.map(ingress).unwrap_or_default(),
            "egress": self.egress.borrow().listeners.iter().map(listener).collect::<Vec<_>>(),
            "avoided": self.proxy.health.failing().iter().map(avoided).collect::<Vec<_>>(),
            "links": self.proxy.links.all().iter().map(|(peer, it)| link(peer, it, self.proxy.peers.status(peer))).collect::<Vec<_>>(),
            "reverse_sessions": { "to": self.proxy.reverse_to.counts(), "from": self.proxy.reverse_from.counts() },
            "traffic": self.proxy.metrics.peer_traffic.status(),
            "large_window_bytes": self.proxy.peers.context.windows.used_bytes(),
            "connections": {
                "ingress": self.proxy.tracker.count(Direction::Ingress),
                "egress": self.proxy.tracker.count(Direction::Egress),
            },
        })
    }
}

fn ingress(config: &GatewayConfig) -> Vec<Value> {
    let tcp = config
        .ingress
        .iter()
        .map(|port| route(Transport::Tcp, port));

    tcp.chain(
        config
            .udp_ingress
            .iter()
            .map(|port| route(Transport::Udp, port)),
    )
    .collect()
}

fn route(transport: Transport, (target, route): (&ServicePortId, &ExportedPort)) -> Value {
    let scope = match &route.scope {
        ExportScope::All => json!("all"),
        ExportScope::Clusters(named) => json!(named),
    };

    json!({
        "service": target.service.to_string(),
        "port": target.port,
        "protocol": transport.as_str(),
        "mode": if route.end_to_end { "EndToEnd" } else { "Gateway" },
        "scope": scope,
        "endpoints": route.endpoints.len(),
    })
}

fn listener(listener: &ListenerStatus) -> Value {
    let state = listener.state.name();
    let error = match &listener.state {
        ListenerState::Listening | ListenerState::Refusing => None,
        ListenerState::Failed(error) => Some(error),
    };

    json!({
        "listen": listener.listen.to_string(),
        "service": listener.target.service.to_string(),
        "port": listener.target.port,
        "protocol": listener.transport.as_str(),
        "state": state,
        "error": error,
    })
}

fn link(peer: &RemoteGateway, link: &Link, sessions: PoolStatus) -> Value {
    let millis = |time: Duration| (time.as_secs_f64() * 1e5).round() / 1e2;
    json!({
        "cluster": peer.cluster,
        "address": peer.address.to_string(),
        "relay": link.relay,
        "answers": link.is_reachable(),
        "for_seconds": link.since.map(|since| since.elapsed().as_secs()),
        "round_trip_ms": link.round_trip.map(|[smoothed, _]| millis(smoothed)),
        "varies_ms": link.round_trip.map(|[_, variation]| millis(variation)),
        "connect_ms": link.connected.map(millis),
        "loss_percent": link.loss_percent(),
        "problem": link.problem,
        "sessions": sessions,
    })
}

fn avoided((key, failure, since): &(HealthKey, Failure, Duration)) -> Value {
    json!({
        "address": key.address.to_string(),
        "only": key.port,
        "because": match failure {
            Failure::Refused => "refused",
            Failure::Slow | Failure::NoResponse => "silent",
        },
        "for_ms": u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
    })
}

fn unix_seconds(time: std::time::SystemTime) -> u64 {
    time.duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
