//! Health of all calls in a clusterset. Unhealthy calls with the same cause are one problem.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use federation_model::cluster::Cluster;
use federation_model::export::Export;
use federation_model::ids::{ClusterId, ServiceId, UnixMillis};
use federation_model::shared_map::SharedMap;
use serde::Serialize;

use super::calls::{CallHealth, CallerView, Cause, HealthState};
use crate::interner::Interner;
use crate::measurements::ClusterSignals;

/// Maximum number of services that a problem names.
pub const MAX_NAMED: usize = 20;

/// The unhealthy calls to one service, by calling cluster.
pub type HealthByCaller = BTreeMap<ClusterId, Arc<CallHealth>>;

/// The unhealthy calls of a clusterset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClustersetCalls {
    /// By service and calling cluster. Healthy calls are missing.
    ///
    /// Equal values are shared. While all agents are disconnected, each pair of a service and a
    /// cluster has an entry, and separate values would exhaust the memory of a server.
    pub unhealthy: BTreeMap<ServiceId, Arc<HealthByCaller>>,
    /// The worst known state of each service that is not healthy for all callers.
    worst: BTreeMap<ServiceId, HealthState>,
    /// Number of calling clusters and services, including healthy ones.
    pub total: usize,
}

/// Unhealthy calls with the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct CallProblem {
    /// The worst state of the calls.
    pub state: HealthState,
    pub cause: Cause,
    /// The clusters that the cause refers to.
    pub clusters: Vec<ClusterId>,
    /// The calling clusters.
    pub callers: Vec<ClusterId>,
    /// Services that no caller in `callers` can reach, or that are degraded if there are none;
    /// at most [`MAX_NAMED`].
    pub services: Vec<ServiceId>,
    /// Number of services that are down for a caller.
    pub down: u32,
    /// Number of the other services.
    pub degraded: u32,
    /// Since when.
    pub since: UnixMillis,
}

/// What identifies a problem over time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallProblemKey {
    cause: Cause,
    clusters: Vec<ClusterId>,
    /// Measured failures of different services have different causes.
    service: Option<ServiceId>,
}

#[derive(Debug, Default)]
struct Group<'a> {
    callers: BTreeSet<&'a ClusterId>,
    /// Those among them for which a service is down.
    failing_callers: BTreeSet<&'a ClusterId>,
    services: BTreeMap<&'a ServiceId, HealthState>,
    since: Option<UnixMillis>,
}

impl ClustersetCalls {
    /// Evaluates the calls from every cluster to every service. `exports` are sorted by service.
    pub fn evaluate<'e>(
        exports: impl IntoIterator<Item = &'e Export>,
        clusters: &SharedMap<ClusterId, Cluster>,
        signals: &BTreeMap<ClusterId, ClusterSignals>,
        now: UnixMillis,
    ) -> Self {
        let exports: Vec<&Export> = exports.into_iter().collect();

        let callers: Vec<CallerView<'_>> = signals
            .iter()
            .map(|(cluster, own)| CallerView {
                cluster,
                clusters,
                signals,
                own,
                now,
            })
            .collect();

        let mut calls = Self::default();
        let exporters: BTreeSet<&ClusterId> =
            exports.iter().map(|export| &export.cluster).collect();
        let is_untroubled: Vec<bool> = callers
            .iter()
            .map(|caller| caller.is_untroubled(&exporters))
            .collect();

        let mut shared_health = Interner::new();
        let mut shared_maps = Interner::new();
        for exports in exports.chunk_by(|a, b| a.service == b.service) {
            let Some(service) = exports.first().map(|export| &export.service) else {
                continue;
            };

            // Almost all calls are healthy, and this check of the exports covers all callers.
            let are_sound = callers
                .first()
                .is_some_and(|any| exports.iter().all(|export| any.is_sound(export)));

            let mut unhealthy = Vec::new();
            let mut worst = None::<HealthState>;
            for (caller, is_untroubled) in callers.iter().zip(&is_untroubled) {
                let visible = exports
                    .iter()
                    .copied()
                    .filter(|export| export.visible_to(caller.cluster));

                if are_sound && *is_untroubled {
                    worst = worst.into_iter().chain([HealthState::Healthy]).min();
                    calls.total += usize::from(visible.take(1).count() > 0);
                    continue;
                }

                let Some(health) = caller.health(service, visible) else {
                    continue;
                };

                calls.total += 1;

                // A caller without measurements says nothing about the service.
                let known = Some(health.state).filter(|state| *state != HealthState::Unknown);
                worst = known.into_iter().chain(worst).min();

                if health.state != HealthState::Healthy {
                    unhealthy.push((caller.cluster.clone(), shared_health.intern(health)));
                }
            }

            if unhealthy.is_empty() {
                continue;
            }

            let by_caller = shared_maps.intern(HealthByCaller::from_iter(unhealthy));
            calls.unhealthy.insert(service.clone(), by_caller);

            let worst = worst.unwrap_or(HealthState::Unknown);
            if worst != HealthState::Healthy {
                calls.worst.insert(service.clone(), worst);
            }
        }

        calls.add_withdrawn(signals);
        calls
    }

    fn add_withdrawn(&mut self, signals: &BTreeMap<ClusterId, ClusterSignals>) {
        let health = CallHealth::new(HealthState::Down, Cause::NotExported, Vec::new(), None);
        let health = Arc::new(health);

        for (caller, own) in signals {
            for service in &own.withdrawn {
                let by_caller = self.unhealthy.entry(service.clone()).or_default();
                Arc::make_mut(by_caller).insert(caller.clone(), Arc::clone(&health));
                self.worst.insert(service.clone(), HealthState::Down);
                self.total += 1;
            }
        }
    }

    /// The health of calls to an exported service.
    pub fn of(&self, service: &ServiceId, caller: &ClusterId) -> Option<&CallHealth> {
        self.unhealthy.get(service)?.get(caller).map(Arc::as_ref)
    }

    /// The unhealthy calls to all services, each with its calling cluster.
    pub fn all_unhealthy(&self) -> impl Iterator<Item = (&ClusterId, &CallHealth)> {
        self.unhealthy
            .values()
            .flat_map(Arc::as_ref)
            .map(|(caller, health)| (caller, health.as_ref()))
    }

    /// The worst state of a service for any caller. Unknown only if it is unknown for all callers.
    pub fn worst(&self, service: &ServiceId) -> HealthState {
        self.worst
            .get(service)
            .copied()
            .unwrap_or(HealthState::Healthy)
    }

    /// The problems, worst first. `started` contains the start of each known problem; new ones
    /// start at `now` unless their cause has a time.
    ///
    /// Disconnected agents are reported as problems of their clusters, not here.
    pub fn problems(
        &self,
        started: &BTreeMap<CallProblemKey, UnixMillis>,
        now: UnixMillis,
    ) -> Vec<(CallProblemKey, CallProblem)> {
        let mut groups: BTreeMap<CallProblemKey, Group<'_>> = BTreeMap::new();
        for (service, callers) in &self.unhealthy {
            for (caller, health) in callers.as_ref() {
                let Some(cause) = health.cause else { continue };
                if matches!(
                    cause,
                    Cause::ExporterDisconnected | Cause::CallerDisconnected
                ) {
                    continue;
                }

                for key in CallProblemKey::all(cause, health, service, caller) {
                    let group = groups.entry(key).or_default();
                    group.add_caller(caller, health.state);

                    let state = group.services.entry(service).or_insert(health.state);
                    *state = health.state.min(*state);
                    group.since = group.since.into_iter().chain(health.since).min();
                }
            }
        }

        let mut problems: Vec<_> = groups
            .into_iter()
            .map(|(key, group)| {
                let since = group
                    .since
                    .or_else(|| started.get(&key).copied())
                    .unwrap_or(now);
                let problem = group.into_problem(&key, since);
                (key, problem)
            })
            .collect();

        problems.sort_by(|(_, a), (_, b)| a.cmp(b));
        problems
    }
}

impl CallProblemKey {
    /// Both directions of a link have the same key.
    fn all(
        cause: Cause,
        health: &CallHealth,
        service: &ServiceId,
        caller: &ClusterId,
    ) -> Vec<Self> {
        if cause.is_about_link() {
            let of_link = |exporter: &ClusterId| Self {
                cause,
                clusters: vec![caller.min(exporter).clone(), caller.max(exporter).clone()],
                service: None,
            };
            return health.clusters.iter().map(of_link).collect();
        }

        let is_measured = matches!(
            cause,
            Cause::PolicyDenied | Cause::ConnectionsFail | Cause::RequestsFail | Cause::NotExported
        );
        vec![Self {
            cause,
            clusters: health.clusters.clone(),
            service: is_measured.then(|| service.clone()),
        }]
    }
}

impl CallProblem {
    /// Whether it includes these unhealthy calls of `caller`.
    pub fn includes(&self, service: &ServiceId, caller: &ClusterId, health: &CallHealth) -> bool {
        let has_key = |key: &CallProblemKey| {
            key.clusters == self.clusters
                && key
                    .service
                    .as_ref()
                    .is_none_or(|it| self.services.contains(it))
        };

        health.cause == Some(self.cause)
            && CallProblemKey::all(self.cause, health, service, caller)
                .iter()
                .any(has_key)
    }

    /// A cluster without a gateway reaches no service, while others can reach some.
    pub(super) fn worst_caller(&self) -> Option<&ClusterId> {
        let has_no_gateway =
            |caller: &&ClusterId| self.cause == Cause::NoGateway && self.clusters.contains(caller);
        self.callers
            .iter()
            .find(has_no_gateway)
            .or_else(|| self.callers.first())
    }
}

impl<'a> Group<'a> {
    fn add_caller(&mut self, caller: &'a ClusterId, state: HealthState) {
        self.callers.insert(caller);
        if state == HealthState::Down {
            self.failing_callers.insert(caller);
        }
    }

    fn into_problem(self, key: &CallProblemKey, since: UnixMillis) -> CallProblem {
        let state = self
            .services
            .values()
            .copied()
            .min()
            .unwrap_or(HealthState::Degraded);

        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let worst = || {
            self.services
                .iter()
                .filter(|(_, of_service)| **of_service == state)
        };

        let down = if state == HealthState::Down {
            worst().count()
        } else {
            0
        };

        // The text and the next command are about the direction that fails.
        let callers = if key.cause.is_about_link() && state == HealthState::Down {
            &self.failing_callers
        } else {
            &self.callers
        };

        CallProblem {
            state,
            cause: key.cause,
            clusters: key.clusters.clone(),
            services: worst()
                .take(MAX_NAMED)
                .map(|(service, _)| (*service).clone())
                .collect(),
            down: count(down),
            degraded: count(self.services.len() - down),
            callers: callers.iter().copied().cloned().collect(),
            since,
        }
    }
}

/// `a`, `a and b`, `a, b and 7 others`.
fn names<T: fmt::Display>(named: &[T], all: usize) -> String {
    let listed = |names: &[T]| {
        names
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    };

    match (named, all) {
        ([], _) => "none".to_owned(),
        ([only], 1) => only.to_string(),
        ([first, second], 2) => format!("{first} and {second}"),
        ([first, second, third], 3) => format!("{first}, {second} and {third}"),
        _ => {
            let shown = named.get(..2).unwrap_or(named);
            format!(
                "{} and {} others",
                listed(shown),
                all.saturating_sub(shown.len())
            )
        }
    }
}

impl fmt::Display for CallProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let down = self.state == HealthState::Down;
        let count = if down { self.down } else { self.degraded };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let services = names(&self.services, count);
        let [clusters, callers] =
            [&self.clusters, &self.callers].map(|clusters| names(clusters, clusters.len()));
        let have = if count == 1 { "has" } else { "have" };

        let effect = if down {
            "traffic fails"
        } else {
            "other clusters answer"
        };

        match self.cause {
            Cause::NoGateway => {
                let clusters_have = if self.clusters.len() > 1 {
                    "have"
                } else {
                    "has"
                };

                let are = if count == 1 { "is" } else { "are" };
                let state = if down { "unreachable" } else { "degraded" };
                write!(
                    f,
                    "{clusters} {clusters_have} no running east-west gateway: {services} {are} {state}"
                )
            }
            Cause::GatewaysUnreachable => {
                write!(
                    f,
                    "the east-west gateways of {clusters} do not respond to {callers}: {effect} for {services}"
                )
            }
            Cause::LinkDown => write!(
                f,
                "the link between {clusters} is down: {effect} for {services} from {callers}"
            ),
            Cause::NoRelay => write!(
                f,
                "no relay leads from {callers} to {clusters}, and neither side has an inbound address: {effect} for {services}; \
                 name a relay in connectivity.relays of {clusters}"
            ),
            Cause::NoInternalPort => write!(
                f,
                "the east-west gateways of {callers} have no internal port to reach {clusters} (no inbound address): {effect} for \
                 {services}; configure the port, or name a relay in connectivity.relays of {clusters}"
            ),
            Cause::RelayNotAllowed => write!(
                f,
                "the failover policy of {callers} allows no relay that leads to {clusters}: {effect} for {services}; add the region \
                 of a relay to allowedRegions"
            ),
            Cause::DirectLinkCut => write!(
                f,
                "the direct link between {clusters} is cut: a relay carries the traffic for {services}"
            ),
            Cause::PolicyDenied => write!(
                f,
                "an AuthorizationPolicy in {clusters} denies connections from {callers} to {services}"
            ),
            Cause::GatewayFull => write!(
                f,
                "an east-west gateway of {clusters} is at a limit: connections from {callers} to {services} fail"
            ),
            Cause::NotExported => write!(
                f,
                "{services} is no longer exported to {callers}, where clients still use it: {effect}"
            ),
            Cause::ConnectionsFail if !self.clusters.is_empty() => {
                let effect = if down { "" } else { ": other clusters answer" };
                write!(
                    f,
                    "connections from {callers} to {services} in {clusters} fail{effect}"
                )
            }
            Cause::ConnectionsFail if down => {
                write!(f, "connections from {callers} to {services} fail")
            }
            Cause::ConnectionsFail => {
                write!(f, "some connections from {callers} to {services} fail")
            }
            Cause::RequestsFail if down => write!(f, "requests from {callers} to {services} fail"),
            Cause::RequestsFail => write!(f, "some requests from {callers} to {services} fail"),
            Cause::NoReadyEndpoints => {
                write!(
                    f,
                    "{services} {have} no ready endpoints in {clusters}: {effect}"
                )
            }
            Cause::ActiveNotExported => write!(
                f,
                "the active cluster {clusters} does not export {services} to {callers}: {effect}"
            ),
            Cause::Drained => write!(
                f,
                "all clusters that export {services} are drained: {effect}"
            ),
            Cause::NotAllowed => {
                write!(
                    f,
                    "the failover policy of {callers} allows no cluster that exports {services}: {effect}"
                )
            }
            Cause::FewReadyEndpoints => {
                write!(
                    f,
                    "{services} {have} too few ready endpoints in {clusters}: other clusters take over"
                )
            }
            Cause::ExporterDisconnected => write!(f, "the agent of {clusters} is disconnected"),
            Cause::CallerDisconnected => write!(f, "the agent of {callers} is disconnected"),
            Cause::Other => {
                write!(
                    f,
                    "traffic from {callers} to {services} is not healthy; a newer release explains why"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests;
