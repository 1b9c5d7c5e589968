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

    /// The time for a batch that this server proposes as leader. It never decreases.
    pub(crate) fn next_batch_time(&self) -> UnixMillis {
        let (mut clock, now) = self.updated_clock();
        clock.next_batch_time(now, self.wall.now())
    }

    /// The current time.
    pub(crate) fn now(&self) -> UnixMillis {
        let (clock, now) = self.updated_clock();
        clock.read(now, self.wall.now())
    }

    /// The clock with the last applied batch, and the monotonic time since the start.
    fn updated_clock(&self) -> (MutexGuard<'_, ClustersetClock>, Duration) {
        let last = self.catalog.last_batch();

        let mut clock = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = last {
            let source = if last.revision > self.replayed {
                BatchSource::Live
            } else {
                BatchSource::Replayed
            };

            clock.observe(
                last.at,
                last.seen.saturating_duration_since(self.started),
                source,
            );
        }

        (clock, self.started.elapsed())
    }
}
