//! What happened within the last week: problems, links and calls. Each server records it by itself.
//!
//! Reading order: [`window`], [`rates`] and [`demand`] (the last minutes) → [`links`], [`traffic`],
//! [`transfers`], [`failovers`] and [`usage`] (from the reports) → [`outages`], [`incidents`] and
//! [`impacts`] (from the health) → [`storage`] and [`files`]. All but the last two are pure, and
//! limited in size.

mod demand;
pub(crate) mod failovers;
mod files;
pub(crate) mod flows;
pub(crate) mod impacts;
pub(crate) mod incident_details;
pub(crate) mod incidents;
pub(crate) mod links;
pub(crate) mod outages;
pub(crate) mod rates;
mod storage;
pub(crate) mod traffic;
pub(crate) mod transfers;
pub(crate) mod usage;
mod window;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use federation_health::measurements::Measurements;
use federation_model::drain::error_watch::ErrorWatch;
use federation_model::{ClusterId, DrainScope, UnixMillis};

use self::demand::DemandWindows;
use self::failovers::Failovers;
use self::incidents::Incidents;
use self::links::LinkHistory;
use self::outages::Outages;
use self::rates::RateWindows;
use self::traffic::{RecentCalls, TrafficHistory};
use self::transfers::TransferHistory;
use self::usage::Usage;

pub(crate) const MINUTE_MILLIS: u64 = 60_000;
const QUARTER_MILLIS: u64 = 15 * MINUTE_MILLIS;
const HOUR_MILLIS: u64 = 60 * MINUTE_MILLIS;
const DAY_MILLIS: u64 = 24 * HOUR_MILLIS;
const WEEK_MILLIS: u64 = 7 * DAY_MILLIS;

/// The watch of each drain with a limit for errors.
type ErrorWatches = BTreeMap<(ClusterId, DrainScope), ErrorWatch>;

/// Clones share the history. Code that needs several parts locks them in the order of the fields.
#[derive(Debug, Clone, Default)]
pub struct History(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    incidents: Mutex<Incidents>,
    usage: Mutex<Usage>,
    outages: Mutex<Outages>,
    links: Mutex<LinkHistory>,
    rates: Mutex<RateWindows>,
    demand: Mutex<DemandWindows>,
    error_watches: Mutex<ErrorWatches>,
    failovers: Mutex<Failovers>,
    recent_calls: Mutex<RecentCalls>,
    traffic: Mutex<TrafficHistory>,
    transfers: Mutex<TransferHistory>,
}

impl History {
    /// Records the links and calls of one report.
    pub(crate) fn add(&self, cluster: &ClusterId, measurements: &Measurements, now: UnixMillis) {
        // Trials replace the connections that the kernel refuses, which no gateway can count.
        self.error_watches()
            .values_mut()
            .for_each(|watch| watch.record(cluster, &measurements.traffic, now));

        let traffic = measurements.traffic.without_trials();
        self.links().add(cluster, measurements, now);
        self.usage().add(cluster, &traffic, now);
        self.rates().add(cluster, &traffic, now);
        self.demand().add(cluster, &traffic, now);
        self.failovers().add(cluster, &traffic, now);
        self.recent_calls().add(cluster, &traffic);
        self.transfers().add(cluster, &traffic, now);
    }

    /// The recorded problems.
    pub(crate) fn incidents(&self) -> MutexGuard<'_, Incidents> {
        lock(&self.0.incidents)
    }

    /// The imports that clients use.
    pub(crate) fn usage(&self) -> MutexGuard<'_, Usage> {
        lock(&self.0.usage)
    }

    /// When these imports were unavailable.
    pub(crate) fn outages(&self) -> MutexGuard<'_, Outages> {
        lock(&self.0.outages)
    }

    /// The measured links.
    pub(crate) fn links(&self) -> MutexGuard<'_, LinkHistory> {
        lock(&self.0.links)
    }

    /// The current rates, and the service graph.
    pub(crate) fn rates(&self) -> MutexGuard<'_, RateWindows> {
        lock(&self.0.rates)
    }

    /// The present rates of calls.
    pub(crate) fn demand(&self) -> MutexGuard<'_, DemandWindows> {
        lock(&self.0.demand)
    }

    /// The errors during drains.
    pub(crate) fn error_watches(&self) -> MutexGuard<'_, ErrorWatches> {
        lock(&self.0.error_watches)
    }

    /// When traffic moved between clusters.
    pub(crate) fn failovers(&self) -> MutexGuard<'_, Failovers> {
        lock(&self.0.failovers)
    }

    fn recent_calls(&self) -> MutexGuard<'_, RecentCalls> {
        lock(&self.0.recent_calls)
    }

    /// The recorded calls.
    pub(crate) fn traffic(&self) -> MutexGuard<'_, TrafficHistory> {
        lock(&self.0.traffic)
    }

    /// The recorded bytes between clusters.
    pub(crate) fn transfers(&self) -> MutexGuard<'_, TransferHistory> {
        lock(&self.0.transfers)
    }
}

fn lock<T>(part: &Mutex<T>) -> MutexGuard<'_, T> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Appends an item. The capacity grows in small steps instead of doubling, because thousands of
/// queues have the same length.
fn push_exact<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() == queue.capacity() {
        queue.reserve_exact(16);
    }
    queue.push_back(item);
}
