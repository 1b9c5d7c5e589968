//! Limits the share of time that reconciles take.
//!
//! A reconcile orders all missing writes, and after some changes it compares all objects. Without a
//! limit, a burst of changes starts the next one as soon as the last has ended.

use std::time::Duration;

use tokio::time::Instant;

/// In the long run, reconciles take one part in this many.
const PARTS: u32 = 10;
/// How much idle time is credited, so that the few reconciles after a single change are not
/// delayed.
const CREDIT: Duration = Duration::from_millis(500);
/// Limits the pause after one reconcile, during which the process may have been suspended.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// A token bucket for time.
#[derive(Debug)]
pub(super) struct DutyCycle {
    next_start: Instant,
}

impl DutyCycle {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next_start: full_credit(now),
        }
    }

    /// The earliest time for the next reconcile.
    pub(super) fn next_start(&self) -> Instant {
        self.next_start
    }

    /// Records a reconcile.
    pub(super) fn record(&mut self, start: Instant, end: Instant) {
        self.next_start =
            self.next_start.max(full_credit(start)) + ((end - start) * PARTS).min(MAX_PAUSE);
    }
}

fn full_credit(now: Instant) -> Instant {
    now.checked_sub(CREDIT).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_series_is_delayed() {
        let work = Duration::from_millis(10);
        let mut now = Instant::now();
        let mut duty_cycle = DutyCycle::new(now);

        let mut delay_after = |idle: Duration| {
            let start = duty_cycle.next_start().max(now + idle);
            let delay = start - (now + idle);
            now = start + work;
            duty_cycle.record(start, now);
            delay
        };

        for _ in 0..2 {
            assert_eq!(delay_after(Duration::from_secs(60)), Duration::ZERO);
            let delays: Vec<Duration> = (0..20).map(|_| delay_after(Duration::ZERO)).collect();
            assert_eq!(delays[..5], [Duration::ZERO; 5]);
            assert_eq!(delays[19], 9 * work);
        }
    }

    #[test]
    fn suspended_process_continues_at_once() {
        let start = Instant::now();
        let mut duty_cycle = DutyCycle::new(start);
        let end = start + Duration::from_secs(30);
        duty_cycle.record(start, end);
        assert!(duty_cycle.next_start() <= end);
    }
}
