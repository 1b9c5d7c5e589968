//! Timeouts that count the silence of a connection, so that a large response may take as long as
//! the link needs.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::long_link::stall_time;

/// Shorter reads are no progress: a server that never responds still sends pings.
const MIN_DATA_BYTES: usize = 256;

/// The activity of a channel that carries one call at a time. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ChannelActivity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    round_trip: Duration,
    progress_at: Option<Instant>,
}

impl ChannelActivity {
    /// Records a handshake of one round trip.
    pub(super) fn record_handshake(&self, started: Instant) {
        *self.state() = State {
            round_trip: started.elapsed(),
            progress_at: Some(Instant::now()),
        };
    }

    pub(super) fn record_read(&self, bytes: usize) {
        if bytes >= MIN_DATA_BYTES {
            self.state().progress_at = Some(Instant::now());
        }
    }

    /// When a wait that began at `since` fails, unless more data arrives. `limit` is the timeout on
    /// a LAN.
    #[must_use]
    pub fn deadline(&self, since: Instant, limit: Duration) -> Instant {
        let state = self.state();
        state.progress_at.map_or(since, |at| at.max(since)) + limit + stall_time(state.round_trip)
    }

    /// Waits for `future` while the channel receives data.
    ///
    /// # Errors
    /// When the [deadline](Self::deadline) has passed.
    pub async fn timeout<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let since = Instant::now();
        let mut future = pin!(future);
        loop {
            let result = timeout_at(self.deadline(since, limit), &mut future).await;
            if result.is_ok() || self.deadline(since, limit) <= Instant::now() {
                return result;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::long_link::MAX_ROUND_TRIP;

    const LIMIT: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn data_extends_a_timeout_and_pings_do_not() {
        for (bytes, completes) in [(1_400, true), (39, false)] {
            let activity = ChannelActivity::default();
            let response = async {
                for _ in 0..10 {
                    sleep(LIMIT / 2).await;
                    activity.record_read(bytes);
                }
            };
            assert_eq!(activity.timeout(LIMIT, response).await.is_ok(), completes);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn distant_server_gets_more_time() {
        for (round_trip, completes) in [(MAX_ROUND_TRIP, true), (Duration::from_millis(1), false)] {
            let activity = ChannelActivity::default();
            let started = Instant::now();
            sleep(round_trip).await;
            activity.record_handshake(started);
            assert_eq!(
                activity.timeout(LIMIT, sleep(LIMIT * 2)).await.is_ok(),
                completes
            );
        }
    }
}
