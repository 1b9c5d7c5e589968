//! Decides when a certificate is renewed. All components use this schedule.
//!
//! Certificates follow the wall clock, which timers do not: it jumps after a sleep, and when it is
//! corrected. So the schedule reads the wall clock every few seconds.

use std::time::{Duration, SystemTime};

use federation_model::Lifetime;
use federation_model::lifetime::unix_seconds;
use tokio::time::{Instant, sleep, sleep_until};

use crate::backoff::Backoff;
use crate::expiry::remaining;

/// The longest time between two readings of the wall clock, and between two attempts.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The delay after the first failed attempt.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The schedule of one certificate. It is due if it is missing, not valid yet, or has lived for
/// half of its length.
#[derive(Debug)]
pub struct RenewalSchedule {
    backoff: Backoff,
    /// The earliest next attempt, after a failure.
    retry_at: Option<Instant>,
    /// From 0 to 1. Certificates that were issued together are renewed at different times.
    jitter: f64,
}

impl Default for RenewalSchedule {
    fn default() -> Self {
        Self {
            backoff: Backoff::new(MIN_RETRY_DELAY, CHECK_INTERVAL),
            retry_at: None,
            jitter: rand::random(),
        }
    }
}

impl RenewalSchedule {
    /// Records a new certificate. If it is due already, for example because the issuer's clock
    /// differs, that counts as a failure.
    pub fn succeeded(&mut self, new: Lifetime) {
        self.jitter = rand::random();

        if time_until_due(Some(new), self.jitter, SystemTime::now()).is_zero() {
            self.failed();
        } else {
            self.backoff.reset();
            self.retry_at = None;
        }
    }

    pub fn failed(&mut self) {
        self.retry_at = Some(Instant::now() + self.backoff.next_delay());
    }

    /// Whether to renew `current` now.
    pub fn is_due(&self, current: Option<Lifetime>) -> bool {
        self.retry_at.is_none_or(|at| at <= Instant::now())
            && time_until_due(current, self.jitter, SystemTime::now()).is_zero()
    }

    /// When to call [`Self::is_due`] again.
    pub fn next_check(&self, current: Option<Lifetime>) -> Instant {
        let wait = time_until_due(current, self.jitter, SystemTime::now());
        let at = Instant::now() + wait.min(CHECK_INTERVAL);
        self.retry_at.map_or(at, |retry_at| at.max(retry_at))
    }

    /// Waits until `current` is due.
    pub fn due(&self, current: Option<Lifetime>) -> impl Future<Output = ()> + use<> {
        let retry_at = self.retry_at;
        let jitter = self.jitter;

        async move {
            if let Some(retry_at) = retry_at {
                sleep_until(retry_at).await;
            }
            loop {
                let wait = time_until_due(current, jitter, SystemTime::now());
                if wait.is_zero() {
                    return;
                }
                sleep(wait.min(CHECK_INTERVAL)).await;
            }
        }
    }
}

/// The renewal comes when 50 to 55 % of the length remain.
fn time_until_due(current: Option<Lifetime>, jitter: f64, now: SystemTime) -> Duration {
    let Some(lifetime) = current.filter(|it| it.contains(unix_seconds(now))) else {
        return Duration::ZERO;
    };

    let seconds = remaining(lifetime, now) - lifetime.length() as f64 * (0.5 + jitter / 20.0);
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn certificate_is_due_after_half_of_its_length_and_while_it_is_invalid() {
        let issued = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let lifetime = Some(Lifetime::starting_at(issued, DAY));

        for jitter in [0.0, 0.5, 1.0] {
            let is_due = |now| time_until_due(lifetime, jitter, now).is_zero();

            assert!(!is_due(issued));
            assert!(
                !is_due(issued - DAY / 25),
                "the clock is less than an hour behind"
            );
            assert!(!is_due(issued + DAY.mul_f64(0.44)));
            assert!(is_due(issued + DAY / 2));
            assert!(is_due(issued + 3 * DAY), "expired");
            assert!(is_due(issued - 365 * DAY), "not valid yet");
            assert!(time_until_due(None, jitter, issued).is_zero());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_certificate_that_is_due_already_waits_for_the_backoff() {
        let of_the_future = Lifetime::starting_at(SystemTime::now() + 365 * DAY, DAY);
        let mut schedule = RenewalSchedule::default();
        assert!(schedule.is_due(Some(of_the_future)));

        schedule.succeeded(of_the_future);
        assert!(!schedule.is_due(Some(of_the_future)));

        schedule.due(Some(of_the_future)).await;
        assert!(schedule.is_due(Some(of_the_future)));
    }

    #[tokio::test(start_paused = true)]
    async fn schedule_reads_the_wall_clock_long_before_the_renewal() {
        let lifetime = Lifetime::starting_at(SystemTime::now(), DAY);
        let next = RenewalSchedule::default().next_check(Some(lifetime));
        assert_eq!(next, Instant::now() + CHECK_INTERVAL);
    }
}
