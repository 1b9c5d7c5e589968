//! Tracks the links to other clusters, this cluster's failover policies and the load of its
//! clients.
//!
//! The plan uses them at once, with or without a connection to the servers. The servers receive
//! them to explain the routing of this cluster.

mod links;
mod returning;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use agent_imports::policy::Policies;
use agent_imports::{FailoverContext, policy};
use agent_objects::{LocalObjects, Table};
use agent_policy::{DestinationRule, RuleHost};
use federation_client::AgentHandle;
use federation_kit::channel::wait_until;
use federation_model::capacity::ClientLoads;
use federation_model::failover_inputs::{MAX_SUBSETS, RoutedSubset};
use federation_model::{ClusterId, FailoverInputs, FederationView, Link, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::links::LinkDebouncer;
pub(crate) use self::links::rank_alike;
use self::returning::ReturningAgents;
use crate::control::probes::{
    ProbeReports, Probes, best_measurements, next_expiry, unreachable_gateways,
};
use crate::load::{LoadState, Loads};

/// Time without a message from a server after which the view counts as outdated. Servers send one
/// each second, and an election is shorter.
pub(crate) const DISCONNECTED_AFTER: Duration = Duration::from_secs(5);
/// The same after a start.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a disconnected agent checks whether it is connected again.
const RECONNECT_CHECK: Duration = Duration::from_secs(1);

/// The time of the clusterset: the last time received from the leader plus the time since then. The
/// local time before the first message from a server.
#[derive(Debug, Clone)]
pub(crate) struct ClustersetClock(pub(crate) Arc<OnceLock<AgentHandle>>);

impl ClustersetClock {
    pub(crate) fn now(&self) -> UnixMillis {
        let leader_time = self.0.get().and_then(|client| client.watch.borrow().now());
        leader_time.unwrap_or_else(|| UnixMillis::of(SystemTime::now()))
    }
}

/// Computes the [`FailoverInputs`] of this cluster.
#[derive(Debug)]
pub(crate) struct PeerHealthTracker {
    reports: watch::Receiver<ProbeReports>,
    clock: ClustersetClock,
    links: LinkDebouncer,
    returning: ReturningAgents,
    policies: Policies,
    destination_rules: Table<DestinationRule>,
    inputs: Arc<FailoverInputs>,
    /// The same with as many policies as the servers accept.
    reported: watch::Sender<Arc<FailoverInputs>>,
    load_state: watch::Receiver<LoadState>,
    loads: Arc<ClientLoads>,
    started: Instant,
    is_disconnected: bool,
    has_measurements: bool,
}

impl PeerHealthTracker {
    pub(crate) fn new(
        probes: &Probes,
        loads: &Loads,
        clock: ClustersetClock,
        reported: watch::Sender<Arc<FailoverInputs>>,
    ) -> Self {
        Self {
            reports: probes.subscribe(),
            clock,
            links: LinkDebouncer::default(),
            returning: ReturningAgents::default(),
            policies: Policies::default(),
            destination_rules: Table::default(),
            inputs: Arc::default(),
            reported,
            load_state: loads.subscribe(),
            loads: Arc::default(),
            started: Instant::now(),
            is_disconnected: false,
            has_measurements: false,
        }
    }

    /// Starts with the links of the last run.
    pub(crate) fn with_links(mut self, links: BTreeMap<ClusterId, Link>) -> Self {
        self.links = LinkDebouncer::restore(&links);
        Arc::make_mut(&mut self.inputs).links = links;
        self.reported.send_replace(Arc::clone(&self.inputs));
        self
    }

    /// Whether the gateways have reported the result of any probe.
    pub(crate) fn has_measurements(&self) -> bool {
        self.has_measurements
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.clock.now()
    }

    /// The context for the next plan. Returns the previous inputs by pointer if they did not
    /// change; jitter of a link is not a change.
    pub(crate) fn update(
        &mut self,
        objects: &LocalObjects,
        view: &FederationView,
    ) -> FailoverContext {
        let policies = &objects.policies;
        let now = self.clock.now();
        let measurements = best_measurements(&self.reports.borrow_and_update(), Instant::now());
        self.has_measurements = !measurements.is_empty();
        let last = Arc::clone(&self.inputs);
        let mut links = self
            .links
            .update(&last.links, &measurements, Instant::now(), now);
        self.returning.update(&mut links, view, now);

        let same_policies = *policies == self.policies;

        let same_rules = objects.destination_rules == self.destination_rules;
        if links != last.links || !same_policies || !same_rules {
            let effective = if same_policies {
                last.policies.clone()
            } else {
                policy::effective_policies(policies)
            };
            self.policies.clone_from(policies);
            self.destination_rules
                .clone_from(&objects.destination_rules);

            let reported = FailoverInputs {
                links: links.clone(),
                policies: policy::reported(&effective),
                subsets: routed_subsets(&self.destination_rules),
            };
            self.reported.send_replace(reported.into());
            self.inputs = Arc::new(FailoverInputs {
                links,
                policies: effective,
                subsets: BTreeSet::new(),
            });
        }

        let unreachable = unreachable_gateways(&self.reports.borrow(), Instant::now());
        self.is_disconnected = self.disconnected_at() <= Instant::now();
        self.loads = Arc::clone(&self.load_state.borrow().loads);

        FailoverContext {
            inputs: Arc::clone(&self.inputs),
            loads: Arc::clone(&self.loads),
            unreachable,
            is_disconnected: self.is_disconnected,
            awaits_peers: false,
            now,
        }
    }

    /// When the agent counts as disconnected, unless a server with a quorum sends a message before.
    fn disconnected_at(&self) -> Instant {
        let watch = self.clock.0.get().map(|client| client.watch.borrow());

        match watch.and_then(|watch| Some((watch.last_message_at?, watch.has_quorum()))) {
            Some((last_message_at, true)) => last_message_at + DISCONNECTED_AFTER,
            Some((last_message_at, false)) => last_message_at,
            None => self.started + FIRST_MESSAGE_TIMEOUT,
        }
    }

    /// Waits for a new report or load, for the expiry of a report or link, until the clusterset's
    /// time is `deadline`, or until the connection to the servers may have changed.
    pub(crate) async fn changed(&mut self, deadline: Option<UnixMillis>) {
        let expiry = next_expiry(&self.reports.borrow(), Instant::now());
        let expiry = expiry.into_iter().chain(self.links.next_change()).min();
        let wait = deadline.map(|at| Duration::from_millis(at.since(self.clock.now())));

        let check_at = if self.is_disconnected {
            Instant::now() + RECONNECT_CHECK
        } else {
            self.disconnected_at()
        };

        tokio::select! {
            () = sleep_until(check_at) => {}
            Ok(()) = self.reports.changed() => {}
            () = wait_until(&mut self.load_state, |state| !Arc::ptr_eq(&state.loads, &self.loads)) => {}
            () = async { sleep_until(expiry.unwrap_or_else(Instant::now)).await }, if expiry.is_some() => {}
            () = async { sleep(wait.unwrap_or_default()).await }, if wait.is_some() => {}
        }
    }
}

/// The subsets of DestinationRules, so that the check of a drain can protect them.
fn routed_subsets(rules: &Table<DestinationRule>) -> BTreeSet<RoutedSubset> {
    let mut subsets = BTreeSet::new();

    for rule in rules.values() {
        if let RuleHost::Service(host) = &rule.host {
            subsets.extend(rule.subsets.values().map(|subset| RoutedSubset {
                service: host.id.clone(),
                labels: subset.labels.clone(),
            }));
        }
    }

    subsets
        .into_iter()
        .filter(RoutedSubset::is_within_limits)
        .take(MAX_SUBSETS)
        .collect()
}
