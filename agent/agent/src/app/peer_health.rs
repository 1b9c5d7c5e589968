//! Tracks the links to other clusters, this cluster's failover policies and the load of its
//! clients.
//!
//! The plan uses them at once, with or without a connection to the servers. The servers receive
//! them to explain the routing of this cluster.

mod links;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_imports::policy::Policies;
use agent_imports::{FailoverContext, policy};
use federation_client::AgentHandle;
use federation_kit::channel::wait_until;
use federation_model::capacity::ClientLoads;
use federation_model::{FailoverInputs, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::links::LinkDebouncer;
use crate::control::probes::{
    ProbeReports, Probes, best_measurements, next_expiry, unreachable_gateways,
};
use crate::load::{LoadState, Loads};

/// Time without a message from a server after which the view counts as outdated. Servers send one
/// each second, and an election is shorter.
const DISCONNECTED_AFTER: Duration = Duration::from_secs(5);
/// How often a disconnected agent checks whether it is connected again.
const RECONNECT_CHECK: Duration = Duration::from_secs(1);

/// The time of the clusterset: the last time received from the leader plus the time since then. The
/// local time before the first message from a server.
#[derive(Debug, Clone)]
pub(super) struct ClustersetClock(pub(super) Arc<OnceLock<AgentHandle>>);

impl ClustersetClock {
    pub(super) fn now(&self) -> UnixMillis {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let leader_time = self.0.get().and_then(|client| {
            let watch = client.watch.borrow();
            Some(
                watch
                    .leader_time
                    .plus(millis(watch.last_message_at?.elapsed())),
            )
        });

        let local_time = || {
            UnixMillis(
                SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .map_or(0, millis),
            )
        };
        leader_time.unwrap_or_else(local_time)
    }
}

/// Computes the [`FailoverInputs`] of this cluster.
#[derive(Debug)]
pub(super) struct PeerHealthTracker {
    reports: watch::Receiver<ProbeReports>,
    clock: ClustersetClock,
    links: LinkDebouncer,
    policies: Policies,
    inputs: Arc<FailoverInputs>,
    /// The same with as many policies as the servers accept.
    reported: watch::Sender<Arc<FailoverInputs>>,
    load_state: watch::Receiver<LoadState>,
    loads: Arc<ClientLoads>,
    started: Instant,
    is_disconnected: bool,
}

impl PeerHealthTracker {
    pub(super) fn new(
        probes: &Probes,
        loads: &Loads,
        clock: ClustersetClock,
        reported: watch::Sender<Arc<FailoverInputs>>,
    ) -> Self {
        Self {
            reports: probes.subscribe(),
            clock,
            links: LinkDebouncer::default(),
            policies: Policies::default(),
            inputs: Arc::default(),
            reported,
            load_state: loads.subscribe(),
            loads: Arc::default(),
            started: Instant::now(),
            is_disconnected: false,
        }
    }

    pub(super) fn now(&self) -> UnixMillis {
        self.clock.now()
    }

    /// The context for the next plan. Returns the previous inputs by pointer if they did not
    /// change; jitter of a link is not a change.
    pub(super) fn update(&mut self, policies: &Policies) -> FailoverContext {
        let now = self.clock.now();
        let measurements = best_measurements(&self.reports.borrow_and_update(), Instant::now());
        let last = Arc::clone(&self.inputs);
        let links = self
            .links
            .update(&last.links, &measurements, Instant::now(), now);
        let same_policies = *policies == self.policies;

        if links != last.links || !same_policies {
            let effective = if same_policies {
                last.policies.clone()
            } else {
                policy::effective_policies(policies)
            };
            self.policies.clone_from(policies);

            let reported = FailoverInputs {
                links: links.clone(),
                policies: policy::reported(&effective),
            };
            self.reported.send_replace(reported.into());
            self.inputs = Arc::new(FailoverInputs {
                links,
                policies: effective,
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
            now,
        }
    }

    /// When the agent counts as disconnected, unless a server sends a message before.
    fn disconnected_at(&self) -> Instant {
        let last_message_at = self
            .clock
            .0
            .get()
            .and_then(|client| client.watch.borrow().last_message_at);
        last_message_at.unwrap_or(self.started) + DISCONNECTED_AFTER
    }

    /// Waits for a new report or load, for the expiry of a report or link, until the clusterset's
    /// time is `deadline`, or until the connection to the servers may have changed.
    pub(super) async fn changed(&mut self, deadline: Option<UnixMillis>) {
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
