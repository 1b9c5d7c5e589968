//! What a cluster's agent, gateways and Envoys measure at present. Not replicated: the servers
//! exchange it directly, so that it is current and available without a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::capacity::Rate;
use federation_model::certificate_kind::EarliestEnds;
use federation_model::drain::DrainScope;
use federation_model::failover_inputs::FailoverInputs;
use federation_model::ids::{ClusterId, ServiceId, UnixMillis};
use federation_model::link_traffic::LinkCounters;
use federation_model::traffic::{TrafficReport, TrafficStats};
use federation_model::turns::take_turns;
use serde::Serialize;

use crate::diagnostics::Denials;
use crate::{Diagnostics, IgnoredResource, LocalFailures};

/// Maximum number of gateways in a report.
pub const MAX_GATEWAYS: usize = 64;
/// Maximum number of agent replicas in a report.
pub const MAX_AGENTS: usize = 16;
/// Maximum number of Envoys in a report.
pub const MAX_PROXIES: usize = 200;
/// Maximum number of pods without a sidecar in a report.
pub const MAX_PODS: usize = 100;
/// Maximum number of routing rules in a report.
pub const MAX_RULES: usize = 200;

/// The measurements of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Measurements {
    /// Version of the agent.
    pub version: String,
    /// The replicas of the agent, by name. Empty if it runs alone.
    pub agents: BTreeMap<String, AgentReplica>,
    /// Links and failover policies.
    pub inputs: Arc<FailoverInputs>,
    /// Links to other clusters, as measured. Those in `inputs` are rounded, so that jitter does not
    /// change the routing.
    pub links: BTreeMap<ClusterId, LinkSample>,
    /// The gateways that have connected to the agent since its start, by name.
    pub gateways: BTreeMap<String, GatewayState>,
    /// Number of connected Envoys.
    pub envoys: u32,
    /// The traffic since the last report.
    pub traffic: TrafficReport,
    /// The clusters that have recently accepted no connection to a service, and for how long, in
    /// milliseconds.
    pub failing_targets: BTreeMap<(ServiceId, ClusterId), u64>,
    /// Connected Envoys, by the pod (`namespace/name`) or node id. At most [`MAX_PROXIES`]; those
    /// with a problem have priority.
    pub proxies: BTreeMap<String, ProxyState>,
    /// Running pods (`namespace/name`) that should have a sidecar but have none; at most
    /// [`MAX_PODS`].
    pub pods_without_sidecar: BTreeSet<String>,
    /// Security policies that are not enforced as written, each with the cause.
    pub policy_problems: Vec<String>,
    /// The failures that the agent knows of.
    pub failures: LocalFailures,
    /// The rules that sidecars follow for requests to a port of a service of the clusterset, in
    /// order. At most [`MAX_RULES`].
    pub rules: BTreeMap<(ServiceId, NonZeroU16), Vec<RouteRule>>,
    /// The authorization policies for the pods of exported services. At most [`MAX_RULES`].
    pub access: BTreeMap<ServiceId, Vec<RouteRule>>,
    /// The calls of its clients to each service with a capacity, as its agent uses them for
    /// spill-over. At most [`MAX_DEMANDS`](federation_model::capacity::MAX_DEMANDS).
    pub demand: BTreeMap<ServiceId, Rate>,
    /// The connections that its east-west gateways still have to the endpoints of each completed
    /// drain.
    pub drained_connections: BTreeMap<DrainScope, u32>,
    /// The certificates of the agent and its proxies.
    pub certificates: EarliestEnds,
    /// The milliseconds by which the agent's wall clock is ahead of the clusterset's clock.
    pub clock_offset_ms: Option<i64>,
    pub diagnostics: Diagnostics,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct AgentReplica {
    pub version: String,
    /// Whether it holds the Lease.
    pub is_leader: bool,
    /// Number of Envoys that are connected to it.
    pub envoys: u32,
}

/// A routing rule, as text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct RouteRule {
    /// The document and its rule, such as `VirtualService shop/web, rule 2`.
    pub source: String,
    /// The clients that follow it.
    pub clients: String,
    /// The requests that it applies to.
    pub conditions: String,
    /// What happens to them, such as `75 % web.shop subset v1, 25 % subset v2`.
    pub action: String,
}

/// A connected Envoy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyState {
    /// For how long it has been connected, in milliseconds.
    pub connected_ms: u64,
    /// What it rejects of its configuration, or that it delays a CA rotation.
    pub problem: Option<String>,
}

/// A measured link to another cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkSample {
    /// Whether any gateway of the cluster responds.
    pub reachable: bool,
    /// The 50th, 90th and 99th percentile of recent round trips in microseconds, if measured.
    pub round_trip_micros: Option<[u32; 3]>,
    /// The shortest of these round trips, if measured.
    pub min_micros: Option<u32>,
    /// The time since the last one, if measured.
    pub age_ms: Option<u32>,
    /// Failed probes among the recent ones.
    pub loss_percent: u8,
    /// Number of probes since the start of the gateways.
    pub probes: u64,
    /// Those without a response.
    pub lost: u64,
    /// The traffic of all gateways within the last minute.
    pub last_minute: LinkCounters,
}

/// A gateway of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GatewayState {
    /// Its version; empty if it does not report one.
    pub version: String,
    /// Whether it is connected to the agent.
    pub connected: bool,
    /// Parts of its configuration that it could not apply.
    pub problems: Vec<String>,
}

/// What the health of a cluster's calls is derived from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterSignals {
    /// Since when its agent is disconnected; `None` while it is connected.
    pub disconnected_since: Option<UnixMillis>,
    /// Links and failover policies.
    pub inputs: Arc<FailoverInputs>,
    /// Whether it has gateways, but none is connected to its agent.
    pub gateways_stopped: bool,
    /// The last calls to each service that had failures.
    pub failing_calls: BTreeMap<ServiceId, TrafficStats>,
    /// The exporting clusters of each service that accept no connection, and since when. Calls may
    /// use other clusters.
    pub failing_targets: BTreeMap<ServiceId, BTreeMap<ClusterId, UnixMillis>>,
    /// The services that its clients still use, and that are no longer exported to it.
    pub withdrawn: BTreeSet<ServiceId>,
    /// The connections of other clusters that its east-west gateways deny.
    pub denials: Denials,
    /// Envoys that reject their configuration, with their errors.
    pub rejecting_proxies: BTreeMap<String, String>,
    /// Running pods that should have a sidecar but have none.
    pub pods_without_sidecar: BTreeSet<String>,
    /// Security policies that are not enforced as written, each with the cause.
    pub policy_problems: Vec<String>,
    /// The failures that the agent knows of.
    pub failures: LocalFailures,
    /// The resources that it ignores, in whole or in part.
    pub ignored: Vec<IgnoredResource>,
}

impl From<TrafficReport> for Measurements {
    fn from(traffic: TrafficReport) -> Self {
        Self {
            traffic,
            ..Self::default()
        }
    }
}

impl Measurements {
    /// Whether the cluster has gateways, but none is connected.
    pub fn gateways_stopped(&self) -> bool {
        !self.gateways.is_empty() && self.gateways.values().all(|gateway| !gateway.connected)
    }
}

/// Groups at most [`MAX_RULES`] rules by their service or port. The namespaces take turns. Each
/// item has the namespace, the key of the group, and a rule.
pub fn group_rules<N: Ord, K: Ord, R>(
    all: impl IntoIterator<Item = (N, (K, R))>,
) -> BTreeMap<K, Vec<R>> {
    let mut groups: BTreeMap<K, Vec<R>> = BTreeMap::new();
    for (key, rule) in take_turns(all).take(MAX_RULES) {
        groups.entry(key).or_default().push(rule);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_with_many_rules_hides_no_other_namespace() {
        let namespaces = std::iter::repeat_n("a", 5_000).chain(["shop"]);
        let groups = group_rules(namespaces.map(|namespace| (namespace, (namespace, "rule"))));

        assert_eq!(groups["a"].len(), MAX_RULES - 1);
        assert_eq!(groups["shop"].len(), 1);
    }
}
