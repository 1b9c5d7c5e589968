//! Delays watchers that have just sent changes, so that frequent changes travel in batches.
//!
//! The cost of a change is mostly the wake-up, the encryption and the system call at both ends.
//! After sending changes a watcher pauses for about four times as long as sending them to all
//! watchers takes, at most 60 ms. A single change after a pause is sent at once.

use std::time::Duration;

use tokio::time::Instant;

/// The pause for each change and watcher. Sending one costs about 60 µs, at both ends together.
const DELAY_PER_CHANGE: Duration = Duration::from_micros(250);
/// Longest pause.
const MAX_DELAY: Duration = Duration::from_millis(60);

/// The pause of one watcher.
#[derive(Debug, Default)]
pub(super) struct BatchDelay {
    until: Option<Instant>,
}

impl BatchDelay {
    /// Starts a pause after `changes` processed changes, with `watchers` connected to this server.
    pub(super) fn start(&mut self, changes: usize, watchers: i64) {
        let watchers = u32::try_from(watchers.max(0)).unwrap_or(u32::MAX);
        let messages = u32::try_from(changes)
            .unwrap_or(u32::MAX)
            .saturating_mul(watchers);
        self.until =
            Some(Instant::now() + DELAY_PER_CHANGE.saturating_mul(messages).min(MAX_DELAY));
    }

    /// Returns the end of the pause, once; `None` if it is over.
    pub(super) fn take(&mut self) -> Option<Instant> {
        self.until.take().filter(|until| *until > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watcher_pauses_after_sending_changes() {
        let mut delay = BatchDelay::default();
        assert_eq!(delay.take(), None);

        delay.start(2, 100);
        assert_eq!(
            delay.take(),
            Some(Instant::now() + Duration::from_millis(50))
        );

        delay.start(2, 100);
        tokio::time::advance(Duration::from_millis(50)).await;
        assert_eq!(delay.take(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn pause_is_bounded() {
        for (changes, watchers) in [(0, 9), (9, -1), (1, 1), (1, 10_000), (usize::MAX, i64::MAX)] {
            let mut delay = BatchDelay::default();
            delay.start(changes, watchers);
            assert!(
                delay
                    .take()
                    .is_none_or(|until| until <= Instant::now() + MAX_DELAY),
                "{watchers}"
            );
        }
    }
}
