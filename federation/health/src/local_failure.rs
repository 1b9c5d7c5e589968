//! Failures of one cluster. The platform causes most of them, and only its agent can see these.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

/// Maximum number of causes in a report, for each kind of failure.
pub const MAX_CAUSES: usize = 20;

/// The causes of each kind of failure. Each cause names its object and the next step.
pub type LocalFailures = BTreeMap<FailureKind, Vec<String>>;

/// What fails in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    /// The agent cannot list or watch a kind.
    WatchesFailing,
    /// The API server rejects writes of the agent, or another controller owns or reverts the
    /// objects.
    WritesRejected,
    /// The cluster's DNS does not forward `clusterset.local` to the agent.
    DnsNotForwarded,
    /// Nodes cannot redirect the connections of pods.
    NodeSelfTestFailed,
    /// The agent or a gateway leaves out imports.
    ImportsIncomplete,
    /// The servers reject exports, or the gateways have no address for other clusters.
    ExportsUnavailable,
    /// The agent cannot rotate or store the CA of the cluster.
    CaUnmanaged,
    /// The cluster names a relay that does not exist or does not relay. The servers find this in
    /// the catalog.
    RelayUnusable,
    /// Proxies run another minor release of Envoy than the tested one.
    EnvoyUntested,
    /// A TrafficOverride replaces the drains of the catalog for the clients of the cluster.
    TrafficOverridden,
    /// Endpoints of exports fail their HTTP health check, or cannot be checked.
    HealthCheckFailing,
    /// Links to other clusters keep losing packets.
    LinkLossy,
    /// The agent cannot fetch a JWKS, and keeps its last keys.
    JwksUnavailable,
    /// Proxies leave out a CA of a trust bundle, or cannot apply all revocations.
    TrustIncomplete,
    /// An export of the cluster has the same term as the active cluster of its service.
    TermConflict,
    /// The issuer of the cluster's CA has dropped the requested name constraints.
    NameConstraintsMissing,
    /// An agent cannot reach the agents and gateways of a node.
    NodeUnreachable,
    /// All agents, or all gateways, run on one of several nodes.
    ReplicasShareNode,
    /// A service prefers the zone of its clients, but a zone with its pods has no gateway.
    ZoneWithoutGateway,
    /// Clients of a Service would not fail over, because the agent cannot evaluate a policy.
    FailoverRestricted,
    /// Clients reach the pods of an active cluster directly, so no promotion closes their
    /// connections.
    ConnectionsDirect,
    /// An east-west gateway has refused connections because of a limit of its own.
    GatewayLimitReached,
    /// A sidecar was killed while its application ran. The peers of its TCP connections saw no
    /// error.
    SidecarKilled,
}

impl FailureKind {
    /// All kinds.
    pub const ALL: [Self; 23] = [
        Self::WatchesFailing,
        Self::WritesRejected,
        Self::DnsNotForwarded,
        Self::NodeSelfTestFailed,
        Self::ImportsIncomplete,
        Self::ExportsUnavailable,
        Self::CaUnmanaged,
        Self::RelayUnusable,
        Self::EnvoyUntested,
        Self::TrafficOverridden,
        Self::HealthCheckFailing,
        Self::LinkLossy,
        Self::JwksUnavailable,
        Self::TrustIncomplete,
        Self::TermConflict,
        Self::NameConstraintsMissing,
        Self::NodeUnreachable,
        Self::ReplicasShareNode,
        Self::ZoneWithoutGateway,
        Self::FailoverRestricted,
        Self::ConnectionsDirect,
        Self::GatewayLimitReached,
        Self::SidecarKilled,
    ];

    /// The code in JSON, metrics and messages.
    pub fn code(self) -> &'static str {
        match self {
            Self::WatchesFailing => "watches_failing",
            Self::WritesRejected => "writes_rejected",
            Self::DnsNotForwarded => "dns_not_forwarded",
            Self::NodeSelfTestFailed => "node_self_test_failed",
            Self::ImportsIncomplete => "imports_incomplete",
            Self::ExportsUnavailable => "exports_unavailable",
            Self::CaUnmanaged => "ca_unmanaged",
            Self::RelayUnusable => "relay_unusable",
            Self::EnvoyUntested => "envoy_untested",
            Self::TrafficOverridden => "traffic_overridden",
            Self::HealthCheckFailing => "health_check_failing",
            Self::LinkLossy => "link_lossy",
            Self::JwksUnavailable => "jwks_unavailable",
            Self::TrustIncomplete => "trust_incomplete",
            Self::TermConflict => "term_conflict",
            Self::NameConstraintsMissing => "name_constraints_missing",
            Self::NodeUnreachable => "node_unreachable",
            Self::ReplicasShareNode => "replicas_share_node",
            Self::ZoneWithoutGateway => "zone_without_gateway",
            Self::FailoverRestricted => "failover_restricted",
            Self::ConnectionsDirect => "connections_direct",
            Self::GatewayLimitReached => "gateway_limit_reached",
            Self::SidecarKilled => "sidecar_killed",
        }
    }

    /// `None` for the code of a later release.
    pub fn from_code(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    pub(super) fn describe(self, cluster: &str) -> String {
        match self {
            Self::WatchesFailing => {
                format!("the agent of {cluster} cannot read from its API server")
            }
            Self::WritesRejected => {
                format!("the agent of {cluster} cannot write to its API server")
            }
            Self::DnsNotForwarded => {
                format!("pods of {cluster} cannot resolve names under clusterset.local")
            }
            Self::NodeSelfTestFailed => format!("nodes of {cluster} fail their self-test"),
            Self::ImportsIncomplete => format!("{cluster} cannot use all imports"),
            Self::ExportsUnavailable => {
                format!("other clusters cannot use all exports of {cluster}")
            }
            Self::CaUnmanaged => format!("the agent of {cluster} cannot rotate or store its CA"),
            Self::RelayUnusable => format!("{cluster} cannot use a relay that it names"),
            Self::EnvoyUntested => format!("{cluster} runs an untested release of Envoy"),
            Self::TrafficOverridden => format!("{cluster} overrides the drains of the catalog"),
            Self::HealthCheckFailing => format!("health checks fail in {cluster}"),
            Self::JwksUnavailable => {
                format!("{cluster} verifies tokens with keys that may be outdated")
            }
            Self::TrustIncomplete => {
                format!("proxies reject valid certificates of {cluster} or of a partner")
            }
            Self::TermConflict => format!("{cluster} and another cluster both claim to be active"),
            Self::NameConstraintsMissing => {
                format!("the CA of {cluster} can sign any host name under its root")
            }
            Self::NodeUnreachable => format!("a node of {cluster} is down or cut off"),
            Self::ReplicasShareNode => {
                format!("all imports and exports of {cluster} depend on one node")
            }
            Self::ZoneWithoutGateway => {
                format!("connections to imports leave their zone in {cluster}")
            }
            Self::FailoverRestricted => format!("clients in {cluster} cannot fail over"),
            Self::ConnectionsDirect => {
                format!("a promotion cannot close all connections in {cluster}")
            }
            Self::GatewayLimitReached => {
                format!("an east-west gateway of {cluster} refuses connections")
            }
            Self::SidecarKilled => {
                format!("TCP transfers in {cluster} may have ended early without an error")
            }
            Self::LinkLossy => format!("{cluster} avoids a link that loses packets"),
        }
    }
}

impl Serialize for FailureKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}

/// One kind of failure in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct LocalFailure {
    /// What fails.
    #[serde(rename = "problem")]
    pub kind: FailureKind,
    pub cluster: String,
    /// At least one cause.
    pub causes: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FederationHealth, Finding, Problem, ProxyProblems};

    #[test]
    fn each_kind_of_local_failure_is_a_problem_with_its_code() {
        let failures = FailureKind::ALL
            .map(|kind| (kind, vec!["the cause".to_owned()]))
            .into();

        let proxies = vec![ProxyProblems {
            cluster: "east".to_owned(),
            failures,
            ..ProxyProblems::default()
        }];

        let problems = FederationHealth {
            proxies,
            ..FederationHealth::default()
        }
        .problems();
        assert_eq!(problems.len(), FailureKind::ALL.len());

        for kind in FailureKind::ALL {
            let has_kind = |it: &&Problem| FailureKind::from_code(it.code()) == Some(kind);
            let problem = problems.iter().find(has_kind).unwrap().clone();
            assert_eq!(problem.clusters(), ["east"]);
            let finding = serde_json::to_value(Finding::from(problem)).unwrap();
            assert_eq!(
                (&finding["problem"], &finding["causes"][0]),
                (&kind.code().into(), &"the cause".into())
            );
            assert!(finding["text"].as_str().unwrap().ends_with(": the cause"));
        }
    }
}
