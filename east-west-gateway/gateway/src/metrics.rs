//! Prometheus metrics. Labels have fixed values or cluster ids, never names that a peer sent.

use east_west_gateway_route::RefusalReason;
use federation_model::ClusterId;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use crate::peers::traffic::PeerTraffic;
use crate::probe::link::ProbeResult;
use crate::reached_limits::ReachedLimits;

/// Direction of a connection, as seen from the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From another cluster to a local endpoint.
    Ingress,
    /// From a local client to an imported service.
    Egress,
}

impl Direction {
    /// Value of the metric label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Egress => "egress",
        }
    }
}

/// How the gateway handles a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Forwards TLS by SNI without decrypting it.
    Relay,
    /// Terminates mTLS.
    Terminate,
    /// Forwards plain TCP to an endpoint in the same cluster.
    Plain,
    /// Originates mTLS.
    Originate,
    /// Forwards datagrams.
    Datagrams,
    /// Forwards TLS to another cluster without decrypting it.
    Forward,
}

impl Mode {
    fn label(self) -> &'static str {
        match self {
            Self::Relay => "relay",
            Self::Terminate => "terminate",
            Self::Plain => "plain",
            Self::Originate => "originate",
            Self::Datagrams => "udp",
            Self::Forward => "forward",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConnectionLabels {
    direction: &'static str,
    mode: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DirectionLabel {
    direction: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FlowLabels {
    direction: &'static str,
    flow: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

/// The remote cluster. The label `cluster` is reserved for the gateway's own cluster, which
/// Prometheus adds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PeerLabel {
    peer: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProbeLabels {
    peer: String,
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PeerFlowLabels {
    peer: String,
    flow: &'static str,
}

/// Outcomes of a probe.
const OUTCOMES: [&str; 2] = ["answered", "failed"];

/// Buckets from 0.25 ms to 2 s.
fn round_trips() -> Histogram {
    Histogram::new(exponential_buckets(0.000_25, 2.0, 14))
}

/// Byte counters of one connection direction.
#[derive(Debug, Clone, Default)]
pub struct Bytes {
    /// Received from clients.
    pub from_client: Counter,
    /// Sent to clients.
    pub to_client: Counter,
}

/// All metrics of the gateway. Clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    refused: Family<ReasonLabel, Counter>,
    /// The limits among the reasons in `refused`.
    pub(crate) reached_limits: ReachedLimits,
    connections: Family<ConnectionLabels, Counter>,
    active: Family<DirectionLabel, Gauge>,
    limit: Gauge,
    /// 1 while the gateway has the list of the pods and nodes.
    pub imports_restricted: Gauge,
    closed: Family<ReasonLabel, Counter>,
    bytes: Family<FlowLabels, Counter>,
    forwarded_bytes: Family<PeerFlowLabels, Counter>,
    /// The clusters in `forwarded_bytes`.
    forwarded_clusters: Arc<Mutex<BTreeSet<ClusterId>>>,
    configurations: Family<OutcomeLabel, Counter>,
    /// Failed connection attempts to endpoints and targets. Another attempt may have succeeded.
    pub dial_failures: Counter,
    /// Datagrams that a receiver could not accept.
    pub datagrams_dropped: Counter,
    /// Lines that the access log has not written.
    pub access_log_dropped: Counter,
    /// Failed attempts to bind an egress listener. They are retried.
    pub bind_failures: Counter,
    listeners: Family<StateLabel, Gauge>,
    /// Errors of `accept` that do not concern a single client, such as too many open files.
    pub accept_failures: Counter,
    /// Sessions that were given up.
    pub dead_sessions: Counter,
    /// The traffic with each other cluster.
    pub peer_traffic: PeerTraffic,
    probes: Family<ProbeLabels, Counter>,
    round_trips: Family<PeerLabel, Histogram>,
}

impl Metrics {
    /// Creates and registers the metrics.
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            refused: Family::default(),
            reached_limits: ReachedLimits::default(),
            connections: Family::default(),
            active: Family::default(),
            limit: Gauge::default(),
            imports_restricted: Gauge::default(),
            closed: Family::default(),
            bytes: Family::default(),
            forwarded_clusters: Arc::default(),
            forwarded_bytes: Family::default(),
            configurations: Family::default(),
            dial_failures: Counter::default(),
            datagrams_dropped: Counter::default(),
            access_log_dropped: Counter::default(),
            bind_failures: Counter::default(),
            listeners: Family::default(),
            accept_failures: Counter::default(),
            dead_sessions: Counter::default(),
            peer_traffic: PeerTraffic::default(),
            probes: Family::default(),
            round_trips: Family::new_with_constructor(round_trips),
        };

        let gateway = registry.sub_registry_with_prefix("isthmus_gateway");
        gateway.register(
            "refused",
            "Refused connections, by reason",
            metrics.refused.clone(),
        );

        gateway.register(
            "connections",
            "Accepted connections",
            metrics.connections.clone(),
        );

        gateway.register(
            "connections_active",
            "Open connections",
            metrics.active.clone(),
        );

        let limit = "Maximum number of open connections in each direction";
        gateway.register("connections_limit", limit, metrics.limit.clone());

        let help = "1 if only the pods and nodes of the cluster may use imports, 0 without a list from the agent";
        gateway.register(
            "imports_restricted",
            help,
            metrics.imports_restricted.clone(),
        );

        gateway.register(
            "ended",
            "Closed connections, by reason",
            metrics.closed.clone(),
        );

        gateway.register(
            "bytes",
            "Bytes transferred, without TLS overhead",
            metrics.bytes.clone(),
        );

        let help = "Bytes of TLS forwarded to a cluster behind NAT, as its relay, or through an HTTP proxy";
        gateway.register("forwarded_bytes", help, metrics.forwarded_bytes.clone());

        let configurations = metrics.configurations.clone();
        gateway.register(
            "configurations",
            "Received configurations, by outcome",
            configurations,
        );

        gateway.register(
            "dial_failures",
            "Failed connection attempts to endpoints and gateways",
            metrics.dial_failures.clone(),
        );

        gateway.register(
            "datagrams_dropped",
            "Datagrams that were dropped because the receiver or its connection was busy",
            metrics.datagrams_dropped.clone(),
        );

        gateway.register(
            "access_log_dropped",
            "Lines that the access log dropped, because its output was blocked or unverified clients caused too many",
            metrics.access_log_dropped.clone(),
        );

        gateway.register(
            "bind_failures",
            "Failed attempts to bind egress listeners",
            metrics.bind_failures.clone(),
        );

        gateway.register(
            "egress_listeners",
            "Egress listeners, by state: listening, refusing (no working target) or failed",
            metrics.listeners.clone(),
        );

        gateway.register(
            "accept_failures",
            "Failed attempts to accept connections",
            metrics.accept_failures.clone(),
        );

        gateway.register(
            "probes",
            "Probes of other clusters' gateways, by outcome",
            metrics.probes.clone(),
        );

        let help = "Round-trip time to gateways of other clusters";
        gateway.register_with_unit(
            "round_trip",
            help,
            Unit::Seconds,
            metrics.round_trips.clone(),
        );

        let help = "Sessions with other gateways that were closed because they stopped responding";
        gateway.register("dead_sessions", help, metrics.dead_sessions.clone());
        gateway.register_collector(Box::new(metrics.peer_traffic.clone()));

        // Start all reasons at zero, because rates and alerts need the first increase.
        for reason in RefusalReason::ALL {
            drop(metrics.refused.get_or_create(&ReasonLabel {
                reason: reason.label(),
            }));
        }

        for direction in [Direction::Ingress, Direction::Egress] {
            drop(metrics.active.get_or_create(&DirectionLabel {
                direction: direction.label(),
            }));
        }

        metrics
    }

    /// Counts a refused connection.
    pub fn connection_refused(&self, reason: RefusalReason) {
        self.reached_limits.record(reason);
        self.refused
            .get_or_create(&ReasonLabel {
                reason: reason.label(),
            })
            .inc();
    }

    /// Number of connections refused for `reason`.
    pub fn refusals(&self, reason: RefusalReason) -> u64 {
        self.refused
            .get_or_create(&ReasonLabel {
                reason: reason.label(),
            })
            .get()
    }

    /// Counts a connection as open until the returned value is dropped.
    pub fn connection_opened(&self, direction: Direction, mode: Mode) -> OpenConnection {
        self.connections
            .get_or_create(&ConnectionLabels {
                direction: direction.label(),
                mode: mode.label(),
            })
            .inc();

        let active = self.active.get_or_create_owned(&DirectionLabel {
            direction: direction.label(),
        });
        active.inc();
        OpenConnection { active }
    }

    /// Sets the maximum number of open connections in each direction.
    pub fn set_connection_limit(&self, max_connections: usize) {
        self.limit
            .set(i64::try_from(max_connections).unwrap_or(i64::MAX));
    }

    /// Counts a closed connection.
    pub fn connection_closed(&self, reason: &'static str) {
        self.closed.get_or_create(&ReasonLabel { reason }).inc();
    }

    /// Returns the byte counters of a direction.
    pub fn bytes(&self, direction: Direction) -> Bytes {
        let flow = |flow| {
            self.bytes.get_or_create_owned(&FlowLabels {
                direction: direction.label(),
                flow,
            })
        };

        Bytes {
            from_client: flow("from_client"),
            to_client: flow("to_client"),
        }
    }

    /// Returns the byte counters of the connections that are forwarded to `cluster`.
    pub fn forwarded_bytes(&self, cluster: &ClusterId) -> Bytes {
        let mut clusters = self
            .forwarded_clusters
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        clusters.insert(cluster.clone());

        let flow = |flow| {
            self.forwarded_bytes.get_or_create_owned(&PeerFlowLabels {
                peer: cluster.to_string(),
                flow,
            })
        };

        Bytes {
            from_client: flow("from_client"),
            to_client: flow("to_client"),
        }
    }

    /// Removes the counters of forwarded bytes of the clusters that have left the clusterset.
    pub fn retain_forwarded(&self, is_member: impl Fn(&ClusterId) -> bool) {
        let mut clusters = self
            .forwarded_clusters
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        for cluster in clusters.extract_if(.., |cluster| !is_member(cluster)) {
            for flow in ["from_client", "to_client"] {
                let peer = cluster.to_string();
                self.forwarded_bytes.remove(&PeerFlowLabels { peer, flow });
            }
        }
    }

    /// Sets the number of egress listeners in a state.
    pub fn set_listeners(&self, state: &'static str, count: usize) {
        let gauge = self.listeners.get_or_create(&StateLabel { state });
        gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Records a probe of a gateway of `cluster`; `answer` is `None` if it failed.
    pub fn record_probe(&self, cluster: &ClusterId, answer: Option<&ProbeResult>) {
        let peer = cluster.to_string();
        let result = if answer.is_some() {
            "answered"
        } else {
            "failed"
        };

        for outcome in OUTCOMES {
            // Start both outcomes at zero, because the failure rate is a quotient.
            let count = self.probes.get_or_create_owned(&ProbeLabels {
                peer: peer.clone(),
                outcome,
            });
            count.inc_by(u64::from(outcome == result));
        }

        if let Some(answer) = answer {
            self.round_trips
                .get_or_create(&PeerLabel { peer })
                .observe(answer.round_trip.as_secs_f64());
        }
    }

    /// Removes the metrics of a cluster that is no longer a peer.
    pub fn forget_cluster(&self, cluster: &ClusterId) {
        let peer = cluster.to_string();
        for outcome in OUTCOMES {
            self.probes.remove(&ProbeLabels {
                peer: peer.clone(),
                outcome,
            });
        }
        self.round_trips.remove(&PeerLabel { peer });
    }

    /// Counts a received configuration.
    pub fn record_configuration(&self, applied: bool) {
        let outcome = if applied { "applied" } else { "refused" };
        self.configurations
            .get_or_create(&OutcomeLabel { outcome })
            .inc();
    }
}

/// Counts an open connection until dropped.
#[derive(Debug)]
pub struct OpenConnection {
    active: Gauge,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.active.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_bytes_of_a_removed_cluster_lose_their_series() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        for name in ["west", "removed"] {
            metrics.forwarded_bytes(&name.parse().unwrap());
        }
        metrics.retain_forwarded(|cluster| cluster.as_str() == "west");

        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(
            text.contains("peer=\"west\"") && !text.contains("peer=\"removed\""),
            "{text}"
        );
    }
}
