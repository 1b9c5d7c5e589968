//! Evaluates the health of the clusterset after each change, at most a few times per second.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::catalog::CatalogSummary;
use super::drain_aborts;
use super::live::LiveMeasurements;
use super::recording;
use super::report::{HealthInputs, HealthReport, ServerFacts};
use super::rooms::RoomCache;
use super::time;
use crate::expiry;
use crate::history::History;
use crate::services::Context;

/// Interval without changes. Some problems depend on the time.
const INTERVAL: Duration = Duration::from_millis(500);
/// Minimum time between two evaluations.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// How much longer than an evaluation the pause after it is at least. Limits the CPU usage with
/// many services.
pub(super) const PAUSE_FACTOR: u32 = 9;

/// The latest health report. Clones share it.
#[derive(Debug, Clone)]
pub struct HealthMonitor {
    /// Measurements of the clusters.
    pub live: LiveMeasurements,
    /// Problems and calls of the last week.
    pub(crate) history: History,
    /// The room of each client cluster for spill-over.
    pub(crate) rooms: RoomCache,
    report: watch::Sender<Arc<HealthReport>>,
}

impl Default for HealthMonitor {
    fn default() -> Self {
        let history = History::default();
        let live = LiveMeasurements::new(history.clone());
        Self {
            live,
            history,
            rooms: RoomCache::default(),
            report: watch::Sender::default(),
        }
    }
}

impl HealthMonitor {
    /// The latest report.
    pub(crate) fn report(&self) -> Arc<HealthReport> {
        Arc::clone(&self.report.borrow())
    }

    /// Notifies about changed problems.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<HealthReport>> {
        self.report.subscribe()
    }

    /// Keeps the report current and the history in `directory`, and aborts drains that cause
    /// errors, forever.
    pub(crate) async fn run(&self, context: &Arc<Context>, directory: PathBuf) {
        let storage = self.history.restore(directory, context.node.now()).await;
        tokio::join!(
            storage.keep(|| context.node.now()),
            self.live.exchange(&context.node),
            self.evaluate_changes(context),
            drain_aborts::run(context)
        );
    }

    async fn evaluate_changes(&self, context: &Arc<Context>) {
        let mut exports = context.node.last_change();
        let mut leadership = context.node.leadership();
        let mut members = context.node.member_changes();
        let mut measured = self.live.changes();
        let mut catalog: Option<(u64, Arc<CatalogSummary>)> = None;

        loop {
            let revision = exports.borrow_and_update().0;
            let known = catalog
                .take()
                .filter(|(of, _)| *of == revision)
                .map(|(_, catalog)| catalog);
            let monitor = self.clone();
            let shared = Arc::clone(context);
            let start = Instant::now();

            // A large clusterset takes some milliseconds.
            let evaluated =
                tokio::task::spawn_blocking(move || monitor.evaluate(&shared, known)).await;
            catalog = evaluated.ok().map(|catalog| (revision, catalog));
            sleep(MIN_PAUSE.max(start.elapsed() * PAUSE_FACTOR)).await;

            tokio::select! {
                () = sleep(INTERVAL) => {}
                _ = exports.changed() => {}
                _ = leadership.changed() => {}
                _ = members.changed() => {}
                () = measured.next() => {}
            }
        }
    }

    fn evaluate(
        &self,
        context: &Context,
        known: Option<Arc<CatalogSummary>>,
    ) -> Arc<CatalogSummary> {
        let node = &context.node;
        let state = node.read(|state, _| state.clone());
        let now = node.now();
        let members = node.member_answers();
        let raft = node.status();
        let catalog = known.unwrap_or_else(|| Arc::new(CatalogSummary::of(&state)));
        let sharing = self.live.sharing_servers();
        let connections_known = members
            .iter()
            .all(|(server, answer)| answer.is_err() || sharing.contains(server));

        let mut signals = self.live.signals(&state, now, connections_known);
        for (cluster, services) in self.history.usage().find_withdrawn(&state, now) {
            if let Some(signals) = signals.get_mut(&cluster) {
                signals.withdrawn = services;
            }
        }

        let slow_links = self.history.links().slow_links(now);
        let inputs = HealthInputs {
            now,
            state: &state,
            clusters: &state
                .clusters()
                .map(|cluster| (cluster.id.clone(), cluster.clone()))
                .collect(),
            catalog: &catalog,
            signals: &signals,
            slow_links: &slow_links,
            raft: &raft,
            members: &members,
            server: &server_facts(context, &catalog),
            previous: &self.report(),
        };

        let report = Arc::new(HealthReport::evaluate(&inputs));
        recording::record(&report, &signals, &self.live);

        self.report.send_if_modified(|last| {
            let codes = |report: &HealthReport| -> Vec<_> {
                report
                    .problems
                    .iter()
                    .map(|problem| (problem.severity(), problem.code()))
                    .collect()
            };

            let changed =
                codes(last) != codes(&report) || last.call_problems != report.call_problems;
            *last = report;
            changed
        });

        catalog
    }
}

fn server_facts(context: &Context, catalog: &CatalogSummary) -> ServerFacts {
    let certificates = expiry::all_certificates(context, &catalog.cas);

    ServerFacts {
        version: federation_kit::build_info::version().to_owned(),
        disk_full: context.node.disk_status().borrow().low,
        ending_certificates: expiry::ending(&certificates, SystemTime::now()),
        time: time::evaluate(context),
        refused_agents: context.recently_refused_agents(),
        history: context.history_health(),
        declaration: context.declaration_health(),
    }
}
