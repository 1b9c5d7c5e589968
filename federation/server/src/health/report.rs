//! Evaluates the health of the clusterset. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_health::call_problem::CallProblemKey;
use federation_health::measurements::ClusterSignals;
use federation_health::paths::unusable_relays;
use federation_health::{
    CallProblem, ClustersetCalls, DeclarationHealth, ExpiredCluster, FailureKind, FederationHealth,
    HistoryHealth, Problem, ProxyProblems, RefusedAgent, ServerAnswer, ServerHealth, SlowLink,
    TimeHealth,
};
use federation_model::{Cluster, ClusterId, Lease, SharedMap, State, UnixMillis};
use federation_raft::{MemberAnswers, MemberRole, MemberStatus, NodeStatus};

use super::catalog::CatalogSummary;

/// The health of the clusterset at one point in time.
#[derive(Debug, Clone, Default)]
pub(crate) struct HealthReport {
    /// When it was evaluated.
    pub(crate) now: UnixMillis,
    /// Worst first.
    pub(crate) problems: Vec<Problem>,
    /// The problems of calls between clusters.
    pub(crate) call_problems: Vec<CallProblem>,
    /// When these problems started.
    pub(crate) started: BTreeMap<CallProblemKey, UnixMillis>,
    pub(crate) slow_links: Vec<SlowLink>,
    /// The unhealthy calls.
    pub(crate) calls: Arc<ClustersetCalls>,
    /// Clusters with a valid lease whose agent is connected to no server, and since when.
    pub(crate) disconnected_agents: BTreeMap<ClusterId, UnixMillis>,
    /// Clusters whose Envoys or sidecars need attention.
    pub(crate) proxies: Vec<ProxyProblems>,
    /// The exports that it was evaluated for.
    pub(crate) catalog: Arc<CatalogSummary>,
}

/// What a report is derived from.
#[derive(Debug)]
pub(crate) struct HealthInputs<'a> {
    pub(crate) now: UnixMillis,
    pub(crate) state: &'a State,
    pub(crate) clusters: &'a SharedMap<ClusterId, Cluster>,
    pub(crate) catalog: &'a Arc<CatalogSummary>,
    pub(crate) signals: &'a BTreeMap<ClusterId, ClusterSignals>,
    pub(crate) slow_links: &'a [SlowLink],
    pub(crate) raft: &'a NodeStatus,
    pub(crate) members: &'a MemberAnswers,
    pub(crate) server: &'a ServerFacts,
    /// The previous report, which contains the start of known problems.
    pub(crate) previous: &'a HealthReport,
}

/// The facts about this server that the other servers do not know.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServerFacts {
    pub(crate) version: String,
    pub(crate) disk_full: bool,
    /// The certificates that need attention: description, and remaining seconds.
    pub(crate) ending_certificates: Vec<(String, i64)>,
    pub(crate) time: TimeHealth,
    /// Agents that this server refused recently, because of their identity or their trust domain.
    pub(crate) refused_agents: BTreeSet<RefusedAgent>,
    pub(crate) history: HistoryHealth,
    pub(crate) declaration: DeclarationHealth,
}

impl HealthReport {
    pub(crate) fn evaluate(inputs: &HealthInputs<'_>) -> Self {
        let HealthInputs {
            now,
            state,
            clusters,
            signals,
            ..
        } = *inputs;

        let calls = ClustersetCalls::evaluate(state.exports(), clusters, signals, now);
        let problems = calls.problems(&inputs.previous.started, now);
        let started = problems
            .iter()
            .map(|(key, problem)| (key.clone(), problem.since))
            .collect();
        let call_problems: Vec<CallProblem> =
            problems.into_iter().map(|(_, problem)| problem).collect();

        let disconnected = |cluster: &Cluster| {
            let since = signals.get(&cluster.id)?.disconnected_since?;
            if cluster.lease.is_held() {
                Some((cluster.id.clone(), since))
            } else {
                None
            }
        };

        let disconnected_agents = state.clusters().filter_map(disconnected).collect();
        let federation = federation_health(inputs, &call_problems, &disconnected_agents);
        let problems = federation.problems();
        let catalog = Arc::clone(inputs.catalog);
        let calls = Arc::new(calls);
        let proxies = federation.proxies;

        Self {
            now,
            problems,
            call_problems,
            started,
            slow_links: federation.slow_links,
            calls,
            disconnected_agents,
            proxies,
            catalog,
        }
    }
}

#[cfg(test)]
impl HealthReport {
    /// The health of `state` without measurements.
    pub(crate) fn of_state(state: &State, raft: &NodeStatus) -> Self {
        let now = state.now();
        Self::evaluate(&HealthInputs {
            now,
            state,
            clusters: &state
                .clusters()
                .map(|cluster| (cluster.id.clone(), cluster.clone()))
                .collect(),
            catalog: &Arc::new(CatalogSummary::of(state)),
            signals: &super::live::LiveMeasurements::new(Default::default())
                .signals(state, now, true),
            slow_links: &[],
            raft,
            members: &MemberAnswers::new(),
            server: &ServerFacts::default(),
            previous: &Self::default(),
        })
    }
}

fn federation_health(
    inputs: &HealthInputs<'_>,
    calls: &[CallProblem],
    disconnected_agents: &BTreeMap<ClusterId, UnixMillis>,
) -> FederationHealth {
    let HealthInputs {
        now,
        state,
        catalog,
        signals,
        raft,
        members,
        server,
        ..
    } = *inputs;

    let me = raft.leadership.me;
    let server_health = |member: &MemberStatus| ServerHealth {
        id: member.id.0,
        votes: member.role != MemberRole::Learner,
        answer: match members.get(&member.id) {
            _ if member.id == me => ServerAnswer::Up {
                revision: raft.revision.0,
                version: server.version.clone(),
                disk_full: server.disk_full,
            },
            None => ServerAnswer::NotQueried,
            Some(Err(why)) => ServerAnswer::Unreachable(why.clone()),
            Some(Ok(answer)) => ServerAnswer::Up {
                revision: answer.revision.0,
                version: answer.version.clone(),
                disk_full: false,
            },
        },
    };

    let expired = |cluster: &Cluster| {
        let Lease::Expired { at } = cluster.lease else {
            return None;
        };

        let exports = catalog
            .clusters_by_id
            .get(&cluster.id)
            .map_or(0, |summary| summary.exports);

        Some(ExpiredCluster {
            cluster: cluster.id.to_string(),
            millis: now.since(at),
            exports,
        })
    };

    let millis =
        |(cluster, since): (&ClusterId, &UnixMillis)| (cluster.to_string(), now.since(*since));

    FederationHealth {
        has_leader: raft.leadership.leader.is_some(),
        quorum_millis: raft.quorum_millis,
        servers: raft.members.iter().map(server_health).collect(),
        stalled_servers: raft.stalled.iter().map(|server| server.0).collect(),
        expired: state.clusters().filter_map(expired).collect(),
        expiring_certificates: server.ending_certificates.clone(),
        time: server.time.clone(),
        shared_cas: catalog.shared_cas.clone(),
        refused_agents: server.refused_agents.clone(),
        history: server.history.clone(),
        declaration: server.declaration.clone(),
        disconnected_agents: disconnected_agents.iter().map(millis).collect(),
        calls: calls.to_vec(),
        slow_links: inputs.slow_links.to_vec(),
        conflicts: u32::try_from(catalog.conflict_count()).unwrap_or(u32::MAX),
        proxies: signals
            .iter()
            .filter_map(|(id, signals)| proxy_problems(id, signals, inputs.clusters))
            .collect(),
    }
}

fn proxy_problems(
    cluster: &ClusterId,
    signals: &ClusterSignals,
    clusters: &SharedMap<ClusterId, Cluster>,
) -> Option<ProxyProblems> {
    let ClusterSignals {
        rejecting_proxies,
        pods_without_sidecar,
        policy_problems,
        failures,
        ..
    } = signals;
    let mut failures = failures.clone();
    let relays = clusters
        .get(cluster)
        .map(|cluster| unusable_relays(cluster, clusters))
        .unwrap_or_default();
    if !relays.is_empty() {
        failures.insert(FailureKind::RelayUnusable, relays);
    }
    let mut ignored = signals.ignored.clone();
    ignored.retain(|resource| !resource.is_security_policy);

    let any = !rejecting_proxies.is_empty()
        || !pods_without_sidecar.is_empty()
        || !policy_problems.is_empty()
        || !ignored.is_empty()
        || !failures.is_empty();
    if !any {
        return None;
    }

    Some(ProxyProblems {
        cluster: cluster.to_string(),
        policies: policy_problems.clone(),
        ignored,
        failures,
        pods_without_sidecar: pods_without_sidecar.iter().cloned().collect(),
        rejecting: rejecting_proxies.keys().cloned().collect(),
        error: rejecting_proxies
            .values()
            .next()
            .cloned()
            .unwrap_or_default(),
    })
}
