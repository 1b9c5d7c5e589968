//! The clusterset's time at this server: feeds [`ClustersetClock`] with the clocks and the applied
//! batches.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::{Revision, UnixMillis};
use tokio::time::Instant;

use super::clock::Clock;
use super::clusterset_clock::{BatchSource, ClustersetClock};
use crate::store::catalog::CatalogStore;

/// The clusterset's time. Clones share the clock.
#[derive(Debug, Clone)]
pub(crate) struct ClustersetTime {
    wall: Clock,
    catalog: Arc<CatalogStore>,
    /// The end of the log when the process started. Batches up to there may be of any age.
    replayed: Revision,
    started: Instant,
    clock: Arc<Mutex<ClustersetClock>>,
}

impl ClustersetTime {
    /// Follows the batches that `catalog` applies. `replayed` is the end of the log at the start.
    pub(super) fn new(wall: Clock, catalog: Arc<CatalogStore>, replayed: Revision) -> Self {
        Self {
            wall,
            catalog,
            replayed,
            started: Instant::now(),
            clock: Arc::default(),
        }
    }

    /// The time for a batch that this server proposes as leader. It never decreases, and lacks the
    /// steps of the clock.
    pub(crate) fn next_batch_time(&self) -> UnixMillis {
        let mut reading = self.read();
        reading.clock.next_batch_time(reading.elapsed, reading.wall)
    }

    /// The current time.
    pub(crate) fn now(&self) -> UnixMillis {
        let reading = self.read();
        let steady = reading.clock.read(reading.elapsed, reading.wall);
        steady.shifted(reading.offset_ms)
    }

    fn read(&self) -> Reading<'_> {
        let last = self.catalog.last_batch();
        let offset_ms = last.map_or(0, |last| last.offset_ms);
        let without_steps = |time: UnixMillis| time.shifted(offset_ms.saturating_neg());

        let mut clock = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = last {
            let source = if last.revision > self.replayed {
                BatchSource::Live
            } else {
                BatchSource::Replayed
            };
            let seen = last.seen.saturating_duration_since(self.started);
            clock.observe(without_steps(last.at), seen, source);
        }

        Reading {
            clock,
            elapsed: self.started.elapsed(),
            wall: without_steps(self.wall.now()),
            offset_ms,
        }
    }
}

/// The clock with the last applied batch, and its inputs.
struct Reading<'a> {
    clock: MutexGuard<'a, ClustersetClock>,
    /// The monotonic time since the start.
    elapsed: Duration,
    /// The wall clock, minus `offset_ms`.
    wall: UnixMillis,
    /// The sum of the clock's steps.
    offset_ms: i64,
}
