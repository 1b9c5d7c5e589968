//! What happened within the last day: problems, links and calls. Each server records it by itself.
//!
//! Reading order: [`window`], [`rates`], [`demand`], [`incidents`], [`links`], [`failovers`] and
//! [`traffic`] (pure, limited in size) → [`files`].

mod demand;
pub(crate) mod failovers;
pub(crate) mod files;
pub(crate) mod flows;
pub(crate) mod incidents;
pub(crate) mod links;
pub(crate) mod rates;
pub(crate) mod traffic;
mod window;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_health::measurements::Measurements;
use federation_model::drain::error_watch::ErrorWatch;
use federation_model::{ClusterId, DrainScope, UnixMillis};
use tokio::time::{MissedTickBehavior, interval};

use self::demand::DemandWindows;
use self::failovers::Failovers;
use self::files::HistoryFiles;
use self::incidents::Incidents;
use self::links::LinkHistory;
use self::rates::RateWindows;
use self::traffic::{RecentCalls, TrafficHistory};

/// Interval at which changed incidents are written to disk.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// The resolution of the recent traffic.
const MINUTE_MILLIS: u64 = 60_000;
/// How long links and failovers are kept.
const DAY_MILLIS: u64 = 86_400_000;

/// The watch of each drain with a limit for errors.
type ErrorWatches = BTreeMap<(ClusterId, DrainScope), ErrorWatch>;

/// Clones share the history.
#[derive(Debug, Clone, Default)]
pub struct History(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    incidents: Mutex<Incidents>,
    links: Mutex<LinkHistory>,
    rates: Mutex<RateWindows>,
    demand: Mutex<DemandWindows>,
    error_watches: Mutex<ErrorWatches>,
    failovers: Mutex<Failovers>,
    recent_calls: Mutex<RecentCalls>,
    traffic: Mutex<TrafficHistory>,
}

impl History {
    /// Records the links and calls of one report.
    pub(crate) fn add(&self, cluster: &ClusterId, measurements: &Measurements, now: UnixMillis) {
        self.links().add(cluster, measurements, now);
        self.rates().add(cluster, &measurements.traffic, now);
        self.demand().add(cluster, &measurements.traffic, now);
        self.error_watches()
            .values_mut()
            .for_each(|watch| watch.record(cluster, &measurements.traffic, now));
        self.failovers().add(cluster, measurements, now);
        self.recent_calls().add(cluster, measurements);
    }

    fn recent_calls(&self) -> MutexGuard<'_, RecentCalls> {
        self.0
            .recent_calls
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The recorded problems.
    pub(crate) fn incidents(&self) -> MutexGuard<'_, Incidents> {
        self.0
            .incidents
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The measured links.
    pub(crate) fn links(&self) -> MutexGuard<'_, LinkHistory> {
        self.0.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current rates, and the service graph.
    pub(crate) fn rates(&self) -> MutexGuard<'_, RateWindows> {
        self.0.rates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The present rates of calls.
    pub(crate) fn demand(&self) -> MutexGuard<'_, DemandWindows> {
        self.0.demand.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The errors during drains.
    pub(crate) fn error_watches(&self) -> MutexGuard<'_, ErrorWatches> {
        self.0
            .error_watches
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// When traffic moved between clusters.
    pub(crate) fn failovers(&self) -> MutexGuard<'_, Failovers> {
        self.0
            .failovers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The recorded calls.
    pub(crate) fn traffic(&self) -> MutexGuard<'_, TrafficHistory> {
        self.0
            .traffic
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Restores the history from `directory` and keeps it there, forever. Without a readable
    /// directory, it is lost with the process. `now` is the clusterset's time.
    pub(crate) async fn keep(&self, directory: PathBuf, now: impl Fn() -> UnixMillis) {
        let files = HistoryFiles::new(directory);
        self.blocking(&files, now(), |history, files, now| {
            *history.incidents() = files.load_incidents();
            history.traffic().restore(files.load_traffic(now));
        })
        .await;

        let mut ticks = interval(SAVE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut minute = now().0 / MINUTE_MILLIS;
        loop {
            ticks.tick().await;
            let time = now();
            self.blocking(&files, time, |history, files, _| {
                let changed = history.incidents().take_changed();
                if let Some(incidents) = changed {
                    files.save_incidents(&incidents);
                }
            })
            .await;

            if time.0 / MINUTE_MILLIS + 1 < minute {
                self.blocking(&files, time, Self::restart).await;
            }

            if time.0 / MINUTE_MILLIS != minute {
                minute = time.0 / MINUTE_MILLIS;

                self.blocking(&files, time, |history, files, now| {
                    let calls = std::mem::take(&mut *history.recent_calls());
                    let periods = history.traffic().close_minute(calls, now);
                    files.append_traffic(&periods, now);
                    history.rates().expire(now);
                    history.demand().expire(now);
                    history.failovers().expire(now);
                    history.links().expire(now);
                })
                .await;
            }
        }
    }

    /// Drops what lies in the future after the clusterset's clock has stepped back.
    fn restart(&self, files: &HistoryFiles, now: UnixMillis) {
        *self.links() = LinkHistory::default();
        *self.rates() = RateWindows::default();
        *self.demand() = DemandWindows::default();
        *self.failovers() = Failovers::default();
        self.error_watches().clear();

        let mut traffic = TrafficHistory::default();
        traffic.restore(files.load_traffic(now));
        *self.traffic() = traffic;
    }

    async fn blocking(
        &self,
        files: &HistoryFiles,
        now: UnixMillis,
        work: impl FnOnce(&Self, &HistoryFiles, UnixMillis) + Send + 'static,
    ) {
        let history = self.clone();
        let files = files.clone();
        // Fails only if the work panicked, which is logged.
        let _ = tokio::task::spawn_blocking(move || work(&history, &files, now)).await;
    }
}

/// Appends an item. The capacity grows in small steps instead of doubling, because thousands of
/// queues have the same length.
fn push_exact<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() == queue.capacity() {
        queue.reserve_exact(16);
    }
    queue.push_back(item);
}
