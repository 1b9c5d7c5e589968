//! The clusterset's clock. It has no I/O: callers pass the readings of wall clocks and monotonic
//! clocks.
//!
//! The leader's monotonic clock advances the time, starting from the last batch in the log. The
//! wall clock has two uses. It sets the time when no server knows it: for the first batch ever, and
//! for the first one after all servers have restarted. And the time slowly follows the leader's
//! wall clock, too slowly for a wrong clock to expire a lease. So neither a jump of a wall clock
//! nor a change of leader makes the time jump. Larger corrections are steps, which the catalog adds
//! to this time.

use std::time::Duration;

use federation_model::UnixMillis;

/// The time moves towards the leader's wall clock by at most 1/1000 of the elapsed time: one
/// millisecond per second.
const SLEW: u32 = 1_000;

/// The clusterset's time at one server. Monotonic times count from any fixed moment.
#[derive(Debug, Clone, Default)]
pub(super) struct ClustersetClock {
    reading: Option<Reading>,
    /// The latest time returned or observed. The time never decreases below it.
    latest: UnixMillis,
}

/// A known time and the moment at which it was valid.
#[derive(Debug, Clone, Copy)]
struct Reading {
    /// Time since the Unix epoch.
    at: Duration,
    /// The monotonic clock at that time.
    seen: Duration,
}

/// How an applied batch reached this server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchSource {
    /// It was in the log when the process started. Its age is unknown.
    Replayed,
    /// The leader has just proposed it.
    Live,
}

impl ClustersetClock {
    /// Records a batch with the time `at` that was applied at `seen`.
    pub(super) fn observe(&mut self, at: UnixMillis, seen: Duration, source: BatchSource) {
        // Ignores times that are already known. A server's own batches are applied after their time
        // was taken, and a new leader that lags may repeat the time of the previous batch. Both
        // would set the clock back.
        if source == BatchSource::Live && at > self.latest {
            self.reading = Some(Reading {
                at: Duration::from_millis(at.0),
                seen,
            });
        }

        self.latest = self.latest.max(at);
    }

    /// The time for a batch that this server proposes as leader.
    pub(super) fn next_batch_time(&mut self, now: Duration, wall: UnixMillis) -> UnixMillis {
        let wall = Duration::from_millis(wall.0);
        let at = match self.reading {
            None => wall,
            Some(Reading { at, seen }) => {
                let elapsed = now.saturating_sub(seen);
                let steady = at.saturating_add(elapsed);
                let max_slew = elapsed / SLEW;
                let ahead = wall.saturating_sub(steady).min(max_slew);
                let behind = steady.saturating_sub(wall).min(max_slew);
                steady.saturating_add(ahead).saturating_sub(behind)
            }
        };

        let at = at.max(Duration::from_millis(self.latest.0));
        self.reading = Some(Reading { at, seen: now });
        self.latest = millis(at);
        self.latest
    }

    /// The current time, at any server.
    pub(super) fn read(&self, now: Duration, wall: UnixMillis) -> UnixMillis {
        let shown = match self.reading {
            None => wall,
            Some(Reading { at, seen }) => millis(at.saturating_add(now.saturating_sub(seen))),
        };
        shown.max(self.latest)
    }
}

fn millis(at: Duration) -> UnixMillis {
    UnixMillis(u64::try_from(at.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
