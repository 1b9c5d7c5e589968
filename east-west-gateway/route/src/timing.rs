//! All timeouts towards another cluster, derived from the measured round trips.
//!
//! Sending a new connection elsewhere is cheap, so it follows a short silence. A reset cannot be
//! undone, so it needs a silence of many retransmission timeouts. Times are relative to any fixed
//! start.

use std::time::Duration;

/// The round trip before the first measurement.
const ASSUMED: Duration = Duration::from_millis(200);
/// From this round trip on, one congestion window is too small for several connections.
const LONG: Duration = Duration::from_millis(5);
/// What Linux adds at least to the round trip for its retransmission timeout.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// When TCP repeats a SYN.
const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
/// The silence of a dead session, without round trips.
const SILENCE: Duration = Duration::from_secs(3);
/// The shortest time before another target is tried, and the time for endpoints of the local
/// cluster.
pub const MIN_ATTEMPT_DELAY: Duration = Duration::from_millis(500);
/// A changed route shows after one or two of these periods.
const FASTEST_PERIOD: Duration = Duration::from_secs(2);
/// A retransmission is remembered for one or two of these periods.
const SLOWEST_PERIOD: Duration = Duration::from_secs(30);
/// A longer measurement is an outage, not a round trip.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(3);

/// The recent round trips of a link.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoundTrips {
    fastest: RecentExtreme,
    slowest: RecentExtreme,
}

/// The minimum or maximum of the current and of the previous period.
#[derive(Debug, Clone, Copy, Default)]
struct RecentExtreme {
    values: [Option<Duration>; 2],
    period_end: Duration,
}

impl RecentExtreme {
    /// The value of the current period. A new period begins with `sample`.
    fn current(&mut self, sample: Duration, now: Duration, period: Duration) -> &mut Duration {
        if now >= self.period_end {
            *self = Self {
                values: [None, self.values[0]],
                period_end: now + period,
            };
        }
        self.values[0].get_or_insert(sample)
    }
}

impl RoundTrips {
    /// Records the time from a message to its response, including retransmissions.
    pub fn record(&mut self, sample: Duration, now: Duration) {
        let sample = sample.min(MAX_ROUND_TRIP);
        let fastest = self.fastest.current(sample, now, FASTEST_PERIOD);
        *fastest = sample.min(*fastest);
        let slowest = self.slowest.current(sample, now, SLOWEST_PERIOD);
        *slowest = sample.max(*slowest);
    }

    /// The timeouts that follow from them.
    pub fn timing(&self) -> Timing {
        let round_trip = self
            .fastest
            .values
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(ASSUMED);

        let slowest = self
            .slowest
            .values
            .into_iter()
            .flatten()
            .max()
            .unwrap_or(round_trip);

        // Two retransmissions in a row take three timeouts. An outage must not raise the limits
        // further.
        Timing {
            round_trip,
            slowest: slowest.min((round_trip + RETRANSMISSION) * 3),
        }
    }
}

/// The timeouts of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The round trip without queues and retransmissions.
    pub round_trip: Duration,
    /// The slowest recent round trip.
    pub slowest: Duration,
}

impl Timing {
    /// Whether connections need congestion windows of their own.
    pub fn needs_own_sessions(self) -> bool {
        self.is_long() || self.is_lossy()
    }

    /// Whether the link leaves the region. True before the first measurement.
    pub fn is_long(self) -> bool {
        self.round_trip >= LONG
    }

    /// Whether a recent message took as long as a retransmission.
    pub fn is_lossy(self) -> bool {
        self.slowest >= self.round_trip + RETRANSMISSION
    }

    /// The time for the TCP and TLS handshakes without loss, on busy machines.
    pub fn connect_time(self) -> Duration {
        (self.round_trip * 2 + Duration::from_millis(150)).max(MIN_ATTEMPT_DELAY / 2)
    }

    /// How long a new connection waits before it also tries another session or target.
    pub fn attempt_delay(self) -> Duration {
        self.connect_time() * 2
            + if self.is_lossy() {
                SYN_RETRANSMISSION
            } else {
                Duration::ZERO
            }
    }

    /// The timeout of one step of a connection attempt, which is `local` without any distance.
    pub fn step_timeout(self, local: Duration) -> Duration {
        local.saturating_add(self.round_trip * 8)
    }

    /// The silence after which open connections can be reset. Each further loss of a segment
    /// doubles its delay, so long stalls are preceded by many shorter ones, which raise this limit.
    pub fn silence_limit(self) -> Duration {
        (SILENCE + self.round_trip * 5).max(self.slowest * 8)
    }

    /// The same if a client waits, and the gateway answers neither on any connection nor a new one.
    /// On a short link without loss, six retransmission timeouts are evidence enough.
    pub fn outage_limit(self) -> Duration {
        if self.is_long() || self.is_lossy() {
            self.silence_limit()
        } else {
            Duration::from_millis(1_250)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// One sample every 500 ms.
    fn measure(samples: &[u64]) -> Timing {
        let mut round_trips = RoundTrips::default();
        (0..)
            .zip(samples)
            .for_each(|(at, sample)| round_trips.record(ms(*sample), ms(at * 500)));
        round_trips.timing()
    }

    #[test]
    fn timeouts_follow_distance_and_loss() {
        for (samples, expected) in [
            (&[][..], [1_100, 4_000, 4_000]),
            (&[0], [500, 3_000, 1_250]),
            (&[0, 210], [1_500, 3_000, 3_000]),
            (&[80], [620, 3_400, 3_400]),
            (&[80, 360], [1_620, 3_400, 3_400]),
            (&[400], [1_900, 5_000, 5_000]),
            (&[400, 1_000], [2_900, 8_000, 8_000]),
            (&[400, 60_000], [2_900, 14_400, 14_400]),
        ] {
            let timing = measure(samples);
            let found = [
                timing.attempt_delay(),
                timing.silence_limit(),
                timing.outage_limit(),
            ];
            assert_eq!(found, expected.map(ms), "{samples:?}");
        }
    }

    #[test]
    fn connections_need_own_sessions_on_long_and_on_lossy_links() {
        assert!(measure(&[80]).needs_own_sessions() && measure(&[2, 210]).needs_own_sessions());
        assert!(
            !measure(&[1, 30, 30]).needs_own_sessions(),
            "a busy machine is no long link"
        );
    }

    #[test]
    fn old_measurements_are_forgotten() {
        assert_eq!(measure(&[&[1][..], &[600; 8]].concat()).round_trip, ms(600));
        assert!(measure(&[&[400][..], &[80; 60]].concat()).is_lossy());
        assert!(!measure(&[&[400][..], &[80; 120]].concat()).is_lossy());
    }
}
