//! The reconcile loop.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;

use agent_mcs::observed::Capabilities;
use agent_mcs::{
    AbsentPods, Action, Freshness, Input, ObservedObjects, PostponedWrites, PrunedImports,
    Reconciler,
};
use federation_kit::channel::{send_if_changed, wait_until};
use federation_kit::drain::DrainWatcher;
use futures::FutureExt;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Client;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{info, warn};

use super::duty_cycle::DutyCycle;
use super::event_queue::EventQueue;
use super::metrics::Metrics;
use super::observed_cache::ObservedCache;
use super::outcome::{Outcome, classify};
use super::request::{AppliedMetadata, Request, request};
use super::status::{ApplyStatus, FailoverStates};
use super::target::WriteTarget;
use super::work_queue::{WorkQueue, WriteProblem};
use crate::call;

/// Maximum number of objects in each list of [`ApplyStatus`].
const MAX_LISTED: usize = 50;
/// Asks the API server to return only the metadata of written objects, if it supports that.
const METADATA: &str =
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";

/// The multi-cluster Services controller of this cluster.
pub struct Controller {
    client: Client,
    observed: watch::Receiver<Arc<ObservedObjects>>,
    input: watch::Receiver<Arc<Input>>,
    /// Whether this replica writes.
    is_leader: watch::Receiver<bool>,
    cache: ObservedCache,
    reconciler: Reconciler,
    absent_pods: AbsentPods,
    pruned_imports: PrunedImports,
    postponed: PostponedWrites,
    /// The start of the times in `absent_pods`, `pruned_imports` and `postponed`.
    created_at: Instant,
    /// `None` until this replica has reconciled with a catalog.
    failover_states: Option<Arc<FailoverStates>>,
    queue: WorkQueue,
    writes: JoinSet<FinishedWrite>,
    events: EventQueue,
    metrics: Metrics,
    status: watch::Sender<Arc<ApplyStatus>>,
    capabilities: Capabilities,
    /// Whether there are changes since the last reconcile.
    stale: bool,
    /// Whether a labeled Service is among them. Its failover does not wait for `duty_cycle`.
    is_urgent: bool,
    duty_cycle: DutyCycle,
    /// When the first of the changes that are not written yet arrived.
    unsettled_since: Option<Instant>,
}

/// A write that has ended.
struct FinishedWrite {
    action: Arc<Action>,
    applied: AppliedMetadata,
    outcome: Outcome,
    duration: std::time::Duration,
}

impl Controller {
    /// Creates the controller; [`Controller::run`] starts it. If `observed` or `input` closes, the
    /// last value stays in use.
    pub fn new(
        client: Client,
        observed: watch::Receiver<Arc<ObservedObjects>>,
        input: watch::Receiver<Arc<Input>>,
        registry: &mut Registry,
    ) -> Self {
        let metrics = Metrics::register(registry);

        let cache = ObservedCache::new(Arc::clone(&observed.borrow()));
        Self {
            events: EventQueue::new(client.clone(), metrics.clone()),
            client,
            observed,
            input,
            is_leader: watch::channel(true).1,
            cache,
            reconciler: Reconciler::default(),
            absent_pods: AbsentPods::default(),
            pruned_imports: PrunedImports::default(),
            postponed: PostponedWrites::default(),
            created_at: Instant::now(),
            failover_states: None,
            queue: WorkQueue::default(),
            writes: JoinSet::new(),
            metrics,
            status: watch::Sender::default(),
            capabilities: Capabilities::default(),
            stale: false,
            is_urgent: false,
            duty_cycle: DutyCycle::new(Instant::now()),
            unsettled_since: None,
        }
    }

    /// Writes only while `is_leader` is true.
    #[must_use]
    pub fn with_leadership(self, is_leader: watch::Receiver<bool>) -> Self {
        Self { is_leader, ..self }
    }

    /// The current status. It is updated while the controller runs.
    pub fn status(&self) -> watch::Receiver<Arc<ApplyStatus>> {
        self.status.subscribe()
    }

    /// Writes until the drain begins, then waits for running writes and starts no new ones.
    pub async fn run(mut self, drain: DrainWatcher) {
        let mut observed_open = true;
        let mut input_open = true;

        // The recorder ends with this function, because Events are not worth delaying a drain.
        let mut recorder = JoinSet::new();
        if let Some(event_recorder) = self.events.take_recorder() {
            recorder.spawn(event_recorder.run());
        }

        self.take_observed();
        self.reconcile();

        loop {
            if !*self.is_leader.borrow_and_update() {
                self.queue
                    .replace(Vec::new(), self.cache.current(), Instant::now());
                self.failover_states = None;
                self.update_status();
                tokio::select! {
                    () = wait_until(&mut self.is_leader, |leads| *leads) => self.reconcile(),
                    () = drain.wait() => break,
                }
            }

            self.start_writes();
            self.update_status();
            let deadline = self.deadline();

            tokio::select! {
                () = drain.wait() => break,
                changed = self.observed.changed(), if observed_open => match changed {
                    Ok(()) => self.take_observed(),
                    Err(_) => observed_open = false,
                },
                changed = self.input.changed(), if input_open => match changed {
                    Ok(()) => self.stale = true,
                    Err(_) => input_open = false,
                },
                Ok(()) = self.is_leader.changed() => {}
                Some(write) = self.writes.join_next() => self.finish_write(write),
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.wake();
                }
            }

            // Handle everything that has arrived before the next reconcile.
            while let Some(write) = self.writes.try_join_next() {
                self.finish_write(write);
            }

            if self.is_urgent || self.next_reconcile().is_some_and(|at| at <= Instant::now()) {
                self.reconcile();
            }
        }

        info!(
            in_flight = self.writes.len(),
            "draining: waiting for running writes to the API server"
        );

        let finish = async {
            while let Some(write) = self.writes.join_next().await {
                self.finish_write(write);
            }
        };

        tokio::select! {
            () = finish => {}
            () = drain.forced() => {}
        }

        self.update_status();
    }

    fn take_observed(&mut self) {
        let observed = Arc::clone(&self.observed.borrow_and_update());
        if observed.capabilities != self.capabilities {
            self.capabilities = observed.capabilities.clone();
            self.queue.capabilities_changed();
        }
        self.is_urgent |= observed.labeled != self.cache.current().labeled;
        self.cache.observe(observed, Instant::now());
        self.stale = true;
    }

    /// When to reconcile; `None` if there is no need.
    fn next_reconcile(&self) -> Option<Instant> {
        self.stale.then(|| self.duty_cycle.next_start())
    }

    /// Computes the missing writes from the current state and queues them.
    fn reconcile(&mut self) {
        if self.observed.has_changed().unwrap_or(false) {
            self.take_observed();
        }

        let input = Arc::clone(&self.input.borrow_and_update());
        let start = Instant::now();
        let observed = self.cache.current();
        let compared = self
            .reconciler
            .update(&input, observed, self.queue.rejected());
        let desired = self.reconciler.desired();

        let mut actions = self.reconciler.missing_writes().to_vec();
        let now = start - self.created_at;
        self.absent_pods
            .postpone_deletions(&mut actions, desired, observed, now);
        self.pruned_imports
            .postpone_deletions(&mut actions, desired, observed, now);
        self.postponed.postpone(&mut actions, observed, now);

        self.events
            .set_unmanaged(self.reconciler.unmanaged(), observed);

        // A new leader reports only later changes, and a replica that does not lead reports none.
        let reports = input.catalog.freshness != Freshness::Unknown && *self.is_leader.borrow();
        if reports && self.failover_states.as_deref() != Some(&desired.failover_states) {
            let states = Arc::new(desired.failover_states.clone());
            if let Some(before) = self.failover_states.replace(Arc::clone(&states)) {
                self.events.failover_changed(&before, &states, observed);
            }
        }

        self.queue.replace(actions, observed, start);
        self.stale = false;
        self.is_urgent = false;
        self.duty_cycle.record(start, Instant::now());
        self.metrics.reconciled(compared, start.elapsed());
    }

    fn start_writes(&mut self) {
        let now = Instant::now();
        while let Some(action) = self.queue.next(now) {
            let Some(request) = request(&action, self.cache.current(), &time_now()) else {
                self.queue.complete(&action, &Outcome::NoSuchKind, now);
                continue;
            };
            self.writes
                .spawn(write(self.client.clone(), action, request));
        }
    }

    fn finish_write(&mut self, write: Result<FinishedWrite, tokio::task::JoinError>) {
        // Writes catch their panics, and are aborted only together with the controller.
        let Ok(FinishedWrite {
            action,
            applied,
            outcome,
            duration,
        }) = write
        else {
            return;
        };

        let now = Instant::now();
        let target = WriteTarget::of(&action);
        self.metrics.write_finished(&target, &outcome, duration);

        match self.queue.complete(&action, &outcome, now) {
            None => {}
            Some(WriteProblem::Conflict(object)) => {
                self.metrics.write_conflict();
                self.events.write_conflict(&object, self.cache.current());
            }
            Some(WriteProblem::Rejected(object, message)) => {
                warn!(%object, message, "the API server rejects a write");
                // An object that could not be created has no Events; its ServiceImport has.
                let object = action.owner().unwrap_or(object);
                self.events
                    .write_rejected(&object, &message, self.cache.current());
                self.stale = true;
            }
            Some(WriteProblem::Forbidden(missing)) => {
                warn!(
                    missing,
                    "the agent is not allowed to write; add the missing rule to its role"
                );
            }
        }

        match outcome {
            Outcome::Done(written) => {
                self.events
                    .export_status_written(&action, self.cache.current());
                self.cache.record_write(action, applied, written, now);
            }
            Outcome::Conflict | Outcome::Gone => self.cache.invalidate(&target.object),
            _ => return,
        }

        self.stale = true;
    }

    /// Handles deadlines that have passed.
    fn wake(&mut self) {
        let now = Instant::now();
        self.queue.wake(now);

        if self
            .cache
            .deadline()
            .is_some_and(|deadline| deadline <= now)
        {
            self.cache.expire(now);
            self.stale = true;
        }

        self.stale |= self.next_postponed().is_some_and(|at| at <= now);
    }

    /// When the next postponed write is due; `None` if a reconcile is due anyway.
    fn next_postponed(&self) -> Option<Instant> {
        if self.stale {
            None
        } else {
            let times = [
                self.absent_pods.next_deletion(),
                self.pruned_imports.next_deletion(),
                self.postponed.next_write(),
            ];
            times
                .into_iter()
                .flatten()
                .min()
                .map(|time| self.created_at + time)
        }
    }

    fn deadline(&self) -> Option<Instant> {
        [
            self.queue.deadline(),
            self.cache.deadline(),
            self.next_postponed(),
            self.next_reconcile(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Updates `/status` and the metrics.
    fn update_status(&mut self) {
        let mut status = self.queue.status(MAX_LISTED);
        status.unmanaged = self.events.unmanaged(MAX_LISTED);
        status.failover_states = self.failover_states.clone().unwrap_or_default();
        self.metrics.queue(status.pending, status.in_flight);

        if self.queue.is_settled() && !self.stale {
            if let Some(since) = self.unsettled_since.take() {
                self.metrics.settled(since.elapsed());
            }
        } else if self.unsettled_since.is_none() {
            self.unsettled_since = Some(Instant::now());
        }

        send_if_changed(&self.status, Arc::new(status));
    }
}

/// Sends one request. A panic counts as a failed write, so that the object is tried again.
async fn write(client: Client, action: Arc<Action>, request: Request) -> FinishedWrite {
    let start = Instant::now();
    let Request {
        method,
        path,
        content_type,
        body,
        applied,
    } = request;

    let part = WriteTarget::of(&action).part;
    let response: Pin<Box<dyn Future<Output = _> + Send>> =
        Box::pin(
            async move { call::call(&client, method, &path, content_type, METADATA, body).await },
        );
    let outcome = match AssertUnwindSafe(response).catch_unwind().await {
        Ok(response) => classify(part, response),
        Err(_) => Outcome::Failed("the write panicked".to_owned()),
    };

    FinishedWrite {
        action,
        applied,
        outcome,
        duration: start.elapsed(),
    }
}

fn time_now() -> Time {
    Time(k8s_openapi::jiff::Timestamp::now())
}

impl std::fmt::Debug for Controller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller")
            .field("status", &**self.status.borrow())
            .finish_non_exhaustive()
    }
}
