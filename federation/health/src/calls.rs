//! Health of the calls from one cluster to one service.

mod cause;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use federation_model::capacity::NO_LOADS;
use federation_model::cluster::Cluster;
use federation_model::drain::Traffic;
use federation_model::export::Export;
use federation_model::failover::Caller;
use federation_model::ids::{ClusterId, ServiceId, UnixMillis};
use federation_model::link::Link;
use federation_model::recovery::Recovery;
use federation_model::shared_map::SharedMap;
use federation_model::traffic::failure::TrafficUnit;
use serde::Serialize;

pub use self::cause::Cause;
use crate::FailureKind;
use crate::measurements::ClusterSignals;

/// Percentage of ready endpoints below which the failover plan moves traffic to other clusters.
pub const MIN_READY_PERCENT: u64 = 70;

/// Whether calls succeed, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// They fail.
    Down,
    /// They succeed, but some of the exporting clusters cannot be used, or some calls fail.
    Degraded,
    /// Nothing current is known.
    Unknown,
    /// They succeed.
    Healthy,
}

impl HealthState {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Down, Self::Degraded, Self::Unknown, Self::Healthy];

    /// The name in JSON, metrics and texts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
        }
    }
}

/// Health of the calls from one cluster to one service.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CallHealth {
    pub state: HealthState,
    /// The cause; absent if healthy.
    pub cause: Option<Cause>,
    /// The clusters that the cause refers to.
    pub clusters: Vec<ClusterId>,
    /// Since when, if the cause has a time.
    pub since: Option<UnixMillis>,
}

/// A calling cluster.
#[derive(Debug, Clone, Copy)]
pub struct CallerView<'a> {
    /// Its id.
    pub cluster: &'a ClusterId,
    /// All clusters.
    pub clusters: &'a SharedMap<ClusterId, Cluster>,
    /// The signals of all clusters.
    pub signals: &'a BTreeMap<ClusterId, ClusterSignals>,
    /// The signals of the calling cluster.
    pub own: &'a ClusterSignals,
    /// The present time.
    pub now: UnixMillis,
}

/// A problem of one exporting cluster.
#[derive(Debug)]
struct Obstacle<'e> {
    cause: Cause,
    cluster: &'e ClusterId,
    since: Option<UnixMillis>,
}

impl fmt::Display for CallHealth {
    /// The cause as a phrase.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clusters: Vec<&str> = self.clusters.iter().map(ClusterId::as_str).collect();
        let clusters = clusters.join(", ");

        match self.cause {
            None => f.write_str("no problem is known"),
            Some(Cause::NoGateway) => write!(f, "no east-west gateway runs in {clusters}"),
            Some(Cause::GatewaysUnreachable) => {
                write!(f, "the east-west gateways of {clusters} do not respond")
            }
            Some(Cause::LinkDown) => write!(f, "the link to {clusters} is down"),
            Some(Cause::NoRelay) => write!(f, "no relay leads to {clusters} (no inbound address)"),
            Some(Cause::NoInternalPort) => {
                write!(
                    f,
                    "no internal port and no relay leads to {clusters} (no inbound address)"
                )
            }
            Some(Cause::RelayNotAllowed) => {
                write!(f, "the failover policy allows no relay to {clusters}")
            }
            Some(Cause::DirectLinkCut) => write!(f, "the direct link to {clusters} is cut"),
            Some(Cause::PolicyDenied) => {
                write!(
                    f,
                    "an AuthorizationPolicy in {clusters} denies the connections"
                )
            }
            Some(Cause::GatewayFull) => {
                write!(f, "an east-west gateway of {clusters} is at a limit")
            }
            Some(Cause::NotExported) => f.write_str("the service is no longer exported to it"),
            Some(Cause::ConnectionsFail) if self.clusters.is_empty() => {
                f.write_str("connections fail")
            }
            Some(Cause::ConnectionsFail) => write!(f, "connections to {clusters} fail"),
            Some(Cause::RequestsFail) => f.write_str("requests fail"),
            Some(Cause::NoReadyEndpoints) => write!(f, "no endpoint in {clusters} is ready"),
            Some(Cause::ActiveNotExported) => write!(
                f,
                "the active cluster {clusters} does not export it to this cluster"
            ),
            Some(Cause::Drained) => write!(f, "drained: {clusters}"),
            Some(Cause::NotAllowed) => write!(f, "the failover policy does not allow {clusters}"),
            Some(Cause::FewReadyEndpoints) => {
                write!(f, "too few endpoints in {clusters} are ready")
            }
            Some(Cause::ExporterDisconnected | Cause::CallerDisconnected) => {
                write!(f, "the agent of {clusters} is disconnected")
            }
            Some(Cause::Other) => f.write_str("a newer release explains why"),
        }
    }
}

impl CallHealth {
    const HEALTHY: Self = Self {
        state: HealthState::Healthy,
        cause: None,
        clusters: Vec::new(),
        since: None,
    };

    pub(super) fn new(
        state: HealthState,
        cause: Cause,
        clusters: Vec<ClusterId>,
        since: Option<UnixMillis>,
    ) -> Self {
        Self {
            state,
            cause: Some(cause),
            clusters,
            since,
        }
    }

    /// The first cause, with all clusters that it applies to. `obstacles` must not be empty.
    fn from_obstacles(state: HealthState, obstacles: &[Obstacle<'_>]) -> Self {
        let Some(cause) = obstacles.iter().map(|obstacle| obstacle.cause).min() else {
            return Self::HEALTHY;
        };

        let same = || obstacles.iter().filter(|obstacle| obstacle.cause == cause);
        let since = same().filter_map(|obstacle| obstacle.since);

        // Calls fail since the last cluster became unusable, and are degraded since the first one
        // did.
        let since = if state == HealthState::Down {
            since.max()
        } else {
            since.min()
        };

        Self::new(
            state,
            cause,
            same().map(|obstacle| obstacle.cluster.clone()).collect(),
            since,
        )
    }
}

impl CallerView<'_> {
    /// The health of calls to `service`; `None` if it is not exported to the cluster. `exports` are
    /// those that the cluster may see.
    pub fn health<'e>(
        &self,
        service: &ServiceId,
        exports: impl IntoIterator<Item = &'e Export>,
    ) -> Option<CallHealth> {
        let mut unusable = Vec::new();
        let mut weak = Vec::new();
        let mut usable = 0_usize;

        let mut exports = Vec::from_iter(exports);
        if let Some(manual) = self.caller().manual_failover(service, &exports) {
            exports.retain(|export| manual.allows(&export.cluster));
            if exports.is_empty() {
                unusable.push(Obstacle {
                    cause: Cause::ActiveNotExported,
                    cluster: manual.active,
                    since: None,
                });
            }
        }

        for export in exports.iter().copied() {
            let path_problem = self.path_problem(&export.cluster, Some(service));
            match self.obstacle(service, export, path_problem) {
                Some(obstacle) => unusable.push(obstacle),
                None => {
                    usable += 1;
                    weak.extend(self.weakness(export));
                    weak.extend(path_problem.map(|cause| Obstacle {
                        cause,
                        cluster: &export.cluster,
                        since: None,
                    }));
                }
            }
        }

        if usable == 0 && unusable.is_empty() {
            return None;
        }

        let own = || vec![self.cluster.clone()];
        if let Some(since) = self.own.disconnected_since {
            return Some(CallHealth::new(
                HealthState::Unknown,
                Cause::CallerDisconnected,
                own(),
                Some(since),
            ));
        }

        if usable == 0 {
            let has_last_resort = exports.iter().any(|export| self.is_last_resort(export));
            let state = if has_last_resort {
                HealthState::Degraded
            } else {
                HealthState::Down
            };
            return Some(CallHealth::from_obstacles(state, &unusable));
        }

        if self.own.gateways_stopped {
            // Only clients with an Envoy need no gateway, and nothing measures the failures of the
            // others.
            return Some(CallHealth::new(
                HealthState::Down,
                Cause::NoGateway,
                own(),
                None,
            ));
        }

        if let Some(failure) = self
            .own
            .failing_calls
            .get(service)
            .and_then(|calls| calls.failure())
        {
            let state = if failure.is_down {
                HealthState::Down
            } else {
                HealthState::Degraded
            };

            let denying = self.denying_clusters(service, &exports);
            if !denying.is_empty() {
                return Some(CallHealth::new(state, Cause::PolicyDenied, denying, None));
            }

            let exporters = exports.iter().map(|export| &export.cluster);
            let on_path: BTreeSet<&ClusterId> = exporters.chain([self.cluster]).collect();
            let full = on_path.into_iter().filter(|it| self.has_full_gateway(it));
            let full: Vec<ClusterId> = full.cloned().collect();
            if !full.is_empty() {
                return Some(CallHealth::new(state, Cause::GatewayFull, full, None));
            }

            let cause = match failure.unit {
                TrafficUnit::Connections => Cause::ConnectionsFail,
                TrafficUnit::Requests => Cause::RequestsFail,
            };
            return Some(CallHealth::new(state, cause, Vec::new(), None));
        }

        // Operators drain clusters and restrict regions on purpose.
        let unintended =
            |obstacle: &Obstacle<'_>| !matches!(obstacle.cause, Cause::Drained | Cause::NotAllowed);
        weak.extend(unusable.into_iter().filter(unintended));
        Some(CallHealth::from_obstacles(HealthState::Degraded, &weak))
    }

    fn caller(&self) -> Caller<'_> {
        Caller {
            cluster: self.cluster,
            clusters: self.clusters,
            inputs: &self.own.inputs,
            loads: &NO_LOADS,
            now: self.now,
        }
    }

    /// The exporters whose east-west gateways deny the connections of this cluster.
    fn denying_clusters(&self, service: &ServiceId, exports: &[&Export]) -> Vec<ClusterId> {
        let key = (service.clone(), self.cluster.clone());
        let denies = |cluster: &&ClusterId| {
            let signals = self.signals.get(*cluster);
            signals.is_some_and(|signals| signals.denials.contains_key(&key))
        };

        let exporters = exports.iter().map(|export| &export.cluster);
        exporters.filter(denies).cloned().collect()
    }

    fn has_full_gateway(&self, cluster: &ClusterId) -> bool {
        let signals = self.signals.get(cluster);
        signals.is_some_and(|it| it.failures.contains_key(&FailureKind::GatewayLimitReached))
    }

    /// Whether the calls of the cluster are healthy if all exports of `exporters` are
    /// [sound](Self::is_sound).
    pub(super) fn is_untroubled(&self, exporters: &BTreeSet<&ClusterId>) -> bool {
        let own = self.own;

        let is_down = |link: &Link| matches!(link.recovery, Recovery::Down { .. });
        own.disconnected_since.is_none()
            && !own.gateways_stopped
            && own.failing_calls.is_empty()
            && own.failing_targets.is_empty()
            && !own.inputs.links.values().any(is_down)
            && own
                .inputs
                .policies
                .values()
                .all(|policy| policy.allows_all())
            && exporters
                .iter()
                .all(|exporter| self.path_problem(exporter, None).is_none())
    }

    /// Whether nothing is wrong with an export, for any calling cluster.
    pub(super) fn is_sound(&self, export: &Export) -> bool {
        let signals = self.signals.get(&export.cluster);
        let cluster = self.clusters.get(&export.cluster);
        export.ready() > 0
            && self.weakness(export).is_none()
            && export.active.is_none()
            && cluster.is_none_or(|cluster| cluster.traffic_of(&export.service) != Traffic::NONE)
            && signals.is_none_or(|signals| !signals.gateways_stopped)
    }

    /// Whether an export is drained without a fence, and could serve the calls.
    fn is_last_resort(&self, export: &Export) -> bool {
        let service = &export.service;
        let is_reserve = self.clusters.get(&export.cluster).is_some_and(|cluster| {
            cluster.traffic_of(service) == Traffic::NONE && !cluster.is_fenced(service)
        });
        let path_problem = self.path_problem(&export.cluster, Some(service));

        is_reserve
            && export.ready() > 0
            && self
                .connection_obstacle(service, export, path_problem)
                .is_none()
    }

    /// Why no call can reach the endpoints of an export.
    fn obstacle<'e>(
        &self,
        service: &ServiceId,
        export: &'e Export,
        path_problem: Option<Cause>,
    ) -> Option<Obstacle<'e>> {
        let obstacle = |cause, since| {
            Some(Obstacle {
                cause,
                cluster: &export.cluster,
                since,
            })
        };

        if export.ready() == 0 {
            let since = match export.recovery {
                Recovery::Down { since } => Some(since),
                Recovery::Stable | Recovery::Recovered { .. } => None,
            };
            return obstacle(Cause::NoReadyEndpoints, since);
        }

        let cluster = self.clusters.get(&export.cluster);
        if cluster.is_some_and(|cluster| cluster.traffic_of(service) == Traffic::NONE) {
            return obstacle(Cause::Drained, None);
        }

        self.connection_obstacle(service, export, path_problem)
    }

    /// Why the cluster cannot connect to ready endpoints of an export.
    fn connection_obstacle<'e>(
        &self,
        service: &ServiceId,
        export: &'e Export,
        path_problem: Option<Cause>,
    ) -> Option<Obstacle<'e>> {
        let obstacle = |cause, since| {
            Some(Obstacle {
                cause,
                cluster: &export.cluster,
                since,
            })
        };

        let failing = || {
            let since = self
                .own
                .failing_targets
                .get(service)?
                .get(&export.cluster)?;

            if !self.denying_clusters(service, &[export]).is_empty() {
                obstacle(Cause::PolicyDenied, Some(*since))
            } else if self.has_full_gateway(&export.cluster) {
                obstacle(Cause::GatewayFull, Some(*since))
            } else {
                obstacle(Cause::ConnectionsFail, Some(*since))
            }
        };

        if export.cluster == *self.cluster {
            return failing();
        }

        let has_policies = !self.own.inputs.policies.is_empty();
        if has_policies && !self.caller().policy_allows(service, &export.cluster) {
            return obstacle(Cause::NotAllowed, None);
        }

        if self
            .signals
            .get(&export.cluster)
            .is_some_and(|signals| signals.gateways_stopped)
        {
            return obstacle(Cause::NoGateway, None);
        }

        if let Some(cause) = path_problem.filter(|cause| *cause != Cause::DirectLinkCut) {
            return obstacle(cause, None);
        }

        let link = self.own.inputs.links.get(&export.cluster);
        match link.map(|link| link.recovery) {
            Some(Recovery::Down { since }) => {
                obstacle(self.unreachable_cause(&export.cluster), Some(since))
            }
            _ => failing(),
        }
    }

    /// Why an export that can be reached is not healthy.
    fn weakness<'e>(&self, export: &'e Export) -> Option<Obstacle<'e>> {
        let obstacle = |cause, since| {
            Some(Obstacle {
                cause,
                cluster: &export.cluster,
                since,
            })
        };

        if u64::from(export.ready()) * 100 < u64::from(export.total()) * MIN_READY_PERCENT {
            return obstacle(Cause::FewReadyEndpoints, None);
        }

        let since = self.signals.get(&export.cluster)?.disconnected_since?;
        obstacle(Cause::ExporterDisconnected, Some(since))
    }
}

#[cfg(test)]
mod tests;
