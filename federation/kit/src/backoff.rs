//! Retry delays: exponential, with jitter and an upper bound.

use std::time::Duration;

use rand::Rng;

/// Computes retry delays. Each delay is random between half of a ceiling and the ceiling, which
/// doubles from `min` to `max`. Clients that failed at the same time therefore do not retry at the
/// same time.
#[derive(Debug, Clone)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    ceiling: Duration,
}

impl Backoff {
    /// The ceiling starts at `min` and ends at `max`. A `max` below `min` is raised to `min`; a
    /// `min` of zero to 1 ms.
    #[must_use]
    pub fn new(min: Duration, max: Duration) -> Self {
        let min = min.max(Duration::from_millis(1));
        Self {
            min,
            max: max.max(min),
            ceiling: min,
        }
    }

    /// Returns the next delay and doubles the ceiling.
    pub fn next_delay(&mut self) -> Duration {
        let ceiling = self.ceiling;
        self.ceiling = ceiling.saturating_mul(2).min(self.max);
        ceiling.mul_f64(rand::rng().random_range(0.5..=1.0))
    }

    /// Sleeps for the next delay. Cancelling the wait does not undo the increase of the ceiling.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_delay()).await;
    }

    /// Resets the ceiling to `min`. Call it when the operation has succeeded, not when it starts.
    pub const fn reset(&mut self) {
        self.ceiling = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_maximum() {
        let min = Duration::from_millis(100);
        let max = Duration::from_secs(1);
        let mut backoff = Backoff::new(min, max);

        for ceiling in [100, 200, 400, 800, 1000, 1000].map(Duration::from_millis) {
            let delay = backoff.next_delay();
            assert!(
                delay >= ceiling / 2 && delay <= ceiling,
                "{delay:?} for a ceiling of {ceiling:?}"
            );
        }

        backoff.reset();
        assert!(backoff.next_delay() <= min);
    }

    #[test]
    fn zero_bounds_still_give_a_delay() {
        let mut backoff = Backoff::new(Duration::ZERO, Duration::ZERO);
        assert!(backoff.next_delay() > Duration::ZERO);
    }
}
