//! The input of all views: the applied state and this server's own data, so that everything on a
//! page has the same revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use federation_model::failover::Routing;
use federation_model::{
    Cluster, ClusterId, FailoverInputs, Revision, SharedMap, State, TrustDomain, UnixMillis,
};
use federation_raft::{MemberAnswers, NodeStatus};

use super::views::capacity::{Losses, declares_capacity};
use super::views::routing::PlannedRouting;
use crate::health::catalog::CatalogSummary;
use crate::health::live::LiveMeasurements;
use crate::health::report::HealthReport;
use crate::history::History;
use crate::services::{AgentStatus, Context};

/// Maximum age of the planned routing, in milliseconds, while its inputs change.
const MAX_ROUTING_AGE_MILLIS: u64 = 5_000;

/// The state of the clusterset and of this server at one point in time.
#[derive(Debug)]
pub(super) struct DashboardSnapshot {
    /// Sequence number in this process.
    pub(super) number: u64,
    /// The last revision that changed the catalog.
    pub(super) last_change: Revision,
    /// The clusterset's time.
    pub(super) now: UnixMillis,
    pub(super) state: State,
    /// The clusters, in the form that the failover ranking takes.
    pub(super) clusters: SharedMap<ClusterId, Cluster>,
    /// Evaluated shortly before or after `state` was read.
    pub(super) health: Arc<HealthReport>,
    /// Shared with the next snapshot if nothing changed.
    routing: Arc<CachedRouting>,
    measured_routing: OnceLock<Routing>,
    /// For clusters that have reported nothing.
    no_inputs: FailoverInputs,
    /// The current measurements of the clusters.
    pub(super) live: LiveMeasurements,
    /// What happened within the last week.
    pub(super) past: History,
    pub(super) raft: NodeStatus,
    pub(super) member_answers: MemberAnswers,
    pub(super) server: ThisServer,
    /// The last reports of the agents to this server.
    pub(super) reports: BTreeMap<ClusterId, AgentStatus>,
    /// The last fetches of federated bundles by this server.
    pub(super) fetches: BTreeMap<TrustDomain, BundleFetch>,
}

/// The planned routing, the simulated losses, and their inputs. Both rank the exporters of many
/// services for every cluster.
#[derive(Debug)]
struct CachedRouting {
    last_change: Revision,
    inputs: BTreeMap<ClusterId, Arc<FailoverInputs>>,
    at: UnixMillis,
    routing: OnceLock<PlannedRouting>,
    losses: OnceLock<Losses>,
}

impl CachedRouting {
    fn new(last_change: Revision, state: &State, at: UnixMillis) -> Self {
        let inputs = state.failover_inputs().clone();
        Self {
            last_change,
            inputs,
            at,
            routing: OnceLock::new(),
            losses: OnceLock::new(),
        }
    }

    /// Whether the inputs are unchanged, or the result is recent.
    fn is_current(&self, last_change: Revision, state: &State, now: UnixMillis) -> bool {
        let inputs = state.failover_inputs();
        let unchanged = |(id, failover_inputs)| {
            inputs
                .get(id)
                .is_some_and(|other| Arc::ptr_eq(failover_inputs, other))
        };

        let unchanged = self.last_change == last_change
            && self.inputs.len() == inputs.len()
            && self.inputs.iter().all(unchanged);

        // With a capacity, the demand is an input too, and it changes with each report.
        now.0.abs_diff(self.at.0) < MAX_ROUTING_AGE_MILLIS
            || (unchanged && !declares_capacity(state.exports()))
    }
}

/// The local state of this server.
#[derive(Debug, Clone, Default)]
pub(super) struct ThisServer {
    pub(super) clusterset: String,
    /// URL of Grafana, if configured.
    pub(super) grafana: Option<String>,
    pub(super) version: String,
    /// The membership state as a code.
    pub(super) join_state: &'static str,
    /// The membership state as text.
    pub(super) join_state_text: String,
    pub(super) uptime_seconds: u64,
    pub(super) disk_free: Option<u64>,
    pub(super) disk_full: bool,
    pub(super) watchers: i64,
    pub(super) publishers: i64,
    pub(super) memory_bytes: u64,
    pub(super) refused: BTreeMap<&'static str, u64>,
    /// Expiry of the clusterset CA: name, and seconds since 1970.
    pub(super) certificates: Vec<(&'static str, i64)>,
}

/// The last fetches of a federated bundle.
#[derive(Debug, Clone, Default)]
pub(super) struct BundleFetch {
    /// When the bundle was last fetched.
    pub(super) at: Option<UnixMillis>,
    /// Why the last fetch failed, if it did.
    pub(super) problem: Option<String>,
}

impl DashboardSnapshot {
    /// Takes a snapshot of the present state.
    pub(super) fn take(context: &Context, previous: Option<&Self>) -> Self {
        let node = &context.node;

        // Read before the state: a change in between then counts as new for the next snapshot.
        let last_change = *node.last_change().borrow();
        let state = node.read(|state, _| state.clone());
        let number = previous.map_or(1, |previous| previous.number + 1);
        let clusters = state
            .clusters()
            .map(|cluster| (cluster.id.clone(), cluster.clone()))
            .collect();

        let reports = state
            .clusters()
            .filter_map(|c| Some((c.id.clone(), context.reports.of(&c.id)?)));
        let now = node.now();
        let routing = previous
            .map(|previous| &previous.routing)
            .filter(|routing| routing.is_current(last_change, &state, now));

        let fetch = |domain: &TrustDomain| {
            let status = context.federated.status(domain)?;
            let ago = |at: tokio::time::Instant| {
                u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
            };
            let at = status
                .fetched
                .map(|at| UnixMillis(now.0.saturating_sub(ago(at))));

            Some((
                domain.clone(),
                BundleFetch {
                    at,
                    problem: status.problem,
                },
            ))
        };

        Self {
            number,
            last_change,
            now,
            clusters,
            health: context.health.report(),
            routing: routing.map_or_else(
                || Arc::new(CachedRouting::new(last_change, &state, now)),
                Arc::clone,
            ),
            measured_routing: OnceLock::new(),
            no_inputs: FailoverInputs::default(),
            live: context.health.live.clone(),
            past: context.health.history.clone(),
            raft: node.status(),
            member_answers: context.node.member_answers(),
            server: ThisServer::now(context),
            reports: reports.collect(),
            fetches: state.relationships().keys().filter_map(fetch).collect(),
            state,
        }
    }

    /// Summary of all exports.
    pub(super) fn catalog(&self) -> &CatalogSummary {
        &self.health.catalog
    }

    /// The planned routing. Up to 5 seconds old while its inputs change.
    pub(super) fn routing(&self) -> &PlannedRouting {
        self.routing
            .routing
            .get_or_init(|| PlannedRouting::of(self))
    }

    /// The losses of a cluster that the others could not absorb. Up to 5 seconds old.
    pub(super) fn losses(&self) -> &Losses {
        self.routing.losses.get_or_init(|| Losses::of(self))
    }

    /// All exports with the present links, policies and demand.
    pub(super) fn measured_routing(&self) -> &Routing {
        self.measured_routing.get_or_init(|| {
            let demand = self.live.demand(&self.state, None, self.now);
            let services = BTreeSet::from_iter(self.state.exports().map(|export| &export.service));
            self.live.routing(&self.state, services, demand, self.now)
        })
    }

    /// The failover inputs that `cluster` reported.
    pub(super) fn failover_inputs(&self, cluster: &ClusterId) -> &FailoverInputs {
        self.state
            .failover_inputs()
            .get(cluster)
            .map_or(&self.no_inputs, |failover_inputs| failover_inputs)
    }

    /// The version of a cluster's agent, if it is known.
    pub(super) fn agent_version(&self, cluster: &ClusterId) -> Option<String> {
        let measured = self
            .live
            .of(cluster)
            .map(|measurements| measurements.version.clone());

        // The first report of an agent can come before its first measurements.
        measured.or_else(|| {
            self.reports
                .get(cluster)
                .map(|reported| reported.version.clone())
        })
    }

    /// The present links and policies of `cluster`, without the delay of the replication.
    pub(super) fn inputs(&self, cluster: &ClusterId) -> Arc<FailoverInputs> {
        self.live.inputs(&self.state, cluster)
    }

    /// A snapshot of `state` alone, for tests.
    #[cfg(test)]
    pub(super) fn of(state: State) -> Self {
        use federation_model::ServerId;

        let clusters = state
            .clusters()
            .map(|cluster| (cluster.id.clone(), cluster.clone()))
            .collect();
        let leadership = federation_raft::Leadership {
            me: ServerId(1),
            term: 4,
            leader: Some(ServerId(1)),
        };
        let raft = NodeStatus {
            leadership,
            revision: state.revision(),
            last_log_index: state.revision().0,
            snapshot_index: 0,
            quorum_millis: None,
            round_trips: Default::default(),
            stalled: Default::default(),
            disk_bytes: 0,
            members: Vec::new(),
        };
        let server = ThisServer {
            clusterset: "lab".to_owned(),
            version: "1".to_owned(),
            ..ThisServer::default()
        };
        Self {
            number: 1,
            last_change: state.revision(),
            now: state.now(),
            clusters,
            health: Arc::new(HealthReport::of_state(&state, &raft)),
            routing: Arc::new(CachedRouting::new(state.revision(), &state, state.now())),
            measured_routing: OnceLock::new(),
            no_inputs: FailoverInputs::default(),
            live: LiveMeasurements::new(History::default()),
            past: History::default(),
            raft,
            member_answers: MemberAnswers::new(),
            server,
            reports: BTreeMap::new(),
            fetches: BTreeMap::new(),
            state,
        }
    }
}

impl ThisServer {
    fn now(context: &Context) -> Self {
        let join_state = context.node.join_state().borrow().clone();

        let disk = *context.node.disk_status().borrow();
        Self {
            clusterset: context.trust.clusterset().to_string(),
            grafana: context.dashboard.grafana.clone(),
            version: federation_kit::build_info::version().to_owned(),
            join_state: join_state.as_str(),
            join_state_text: join_state.to_string(),
            uptime_seconds: context.uptime().as_secs(),
            disk_free: disk.free,
            disk_full: disk.low,
            watchers: context.metrics.watchers.get(),
            publishers: context.metrics.publishers.get(),
            memory_bytes: context.metrics.resident.get(),
            refused: context.metrics.refusal_counts(),
            certificates: vec![(
                "authority of the clusterset",
                context.trust.ca_lifetime().not_after,
            )],
        }
    }
}
