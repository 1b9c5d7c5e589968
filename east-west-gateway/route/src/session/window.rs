//! The receive window that a connection needs. It follows the rate at which the application reads,
//! so a slow reader gets no large one.

use std::time::Duration;

/// The window of a connection that shares its session or is slow, in bytes. Windows are multiples
/// of it.
pub const MIN_WINDOW: u32 = 512 * 1024;
/// Enough for 1 Gbit/s at 80 ms.
const MAX_WINDOW: u32 = 16 * 1024 * 1024;
/// The window in bandwidth-delay products. Slow start doubles the rate twice before a new window
/// takes effect, and h2 leaves up to a third of a window unused.
const HEADROOM: u128 = 6;
/// How long a mostly unused window stays.
const KEEP: Duration = Duration::from_secs(10);

/// Estimates the bandwidth-delay product of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct WindowEstimator {
    unused_for: Duration,
}

impl WindowEstimator {
    /// The window that should follow `current`, after the application has read `bytes` in
    /// `elapsed`.
    pub fn next(
        &mut self,
        current: u32,
        bytes: u64,
        elapsed: Duration,
        round_trip: Duration,
    ) -> u32 {
        let needed =
            u128::from(bytes) * HEADROOM * round_trip.as_micros() / elapsed.as_micros().max(1);
        let needed = u32::try_from(needed).unwrap_or(MAX_WINDOW).min(MAX_WINDOW);
        self.unused_for = if needed < current / 4 {
            self.unused_for + elapsed
        } else {
            Duration::ZERO
        };

        let smallest = if self.unused_for >= KEEP {
            MIN_WINDOW
        } else {
            current
        };
        needed.next_multiple_of(MIN_WINDOW).max(smallest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_grows_at_once_and_shrinks_late() {
        let mut estimator = WindowEstimator::default();
        let round_trip = Duration::from_millis(80);
        let mut next =
            |current, bytes, elapsed| estimator.next(current, bytes, elapsed, round_trip);
        assert_eq!(next(MIN_WINDOW, 20_000, round_trip), MIN_WINDOW);
        assert_eq!(next(MIN_WINDOW, 500_000, round_trip), 6 * MIN_WINDOW);
        assert_eq!(next(MIN_WINDOW, u64::MAX, Duration::ZERO), MAX_WINDOW);
        assert_eq!(next(MAX_WINDOW, 0, KEEP / 2), MAX_WINDOW);
        assert_eq!(next(MAX_WINDOW, 0, KEEP / 2), MIN_WINDOW);
    }
}
