//! Measurements of the link to a remote gateway.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use federation_model::ClusterId;

use super::round_trips::RecentRoundTrips;

/// The loss rate describes the probes of this time.
const LOSS_WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of these probes.
const MAX_PROBES: usize = 32;
/// A ping that takes longer has waited for the end of an outage.
const MAX_PING: Duration = Duration::from_secs(3);
/// Number of consecutive failures after which a gateway is reported as unreachable.
const DOWN_AFTER: usize = 2;

/// Measurements of a successful probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbeResult {
    /// Time for the TCP connection and the TLS handshake. `None` on an open connection.
    pub connected: Option<Duration>,
    /// Round-trip time of a message on the open connection.
    pub round_trip: Duration,
}

/// The link to a remote gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Link {
    /// Smoothed round-trip time and its variation (RFC 6298 section 2).
    pub round_trip: Option<[Duration; 2]>,
    /// Connect time of the last successful probe.
    pub connected: Option<Duration>,
    /// Error of the last probe; `None` if it succeeded.
    pub problem: Option<String>,
    /// Time of the last change between reachable and unreachable.
    pub since: Option<Instant>,
    /// The cluster that the address belongs to, if it is a relay.
    pub relay: Option<ClusterId>,
    /// Whether it keeps losing packets.
    pub is_lossy: bool,
    /// The recent round trips of probes and pings.
    pub recent: RecentRoundTrips,
    /// The times of the recent probes, and whether they failed. The oldest first.
    probes: VecDeque<(Instant, bool)>,
    /// Number of failed probes since the last success.
    failures: usize,
    /// Number of all probes, and of the failed ones.
    total: [u64; 2],
}

impl Link {
    /// Whether the last probe succeeded; `None` before the first one.
    pub fn is_reachable(&self) -> Option<bool> {
        self.since.map(|_| self.problem.is_none())
    }

    /// Number of all probes since the gateway started, and of the failed ones.
    pub fn total(&self) -> [u64; 2] {
        self.total
    }

    /// Percentage of failed probes within the last minute. The end of an outage discards them.
    pub fn loss_percent(&self) -> u32 {
        let failed = self.probes.iter().filter(|(_, failed)| *failed).count();
        let percent = (failed * 100).checked_div(self.probes.len()).unwrap_or(0);
        u32::try_from(percent).unwrap_or(100)
    }

    /// Whether the gateway is reported as unreachable.
    pub fn is_down(&self) -> bool {
        self.failures >= DOWN_AFTER || (self.failures > 0 && self.round_trip.is_none())
    }

    /// Records the round trip of a ping between two probes.
    pub fn record_ping(&mut self, round_trip: Duration, now: Instant) {
        if round_trip <= MAX_PING {
            self.recent.record(round_trip, now);
        }
    }

    /// Records the result of a probe.
    pub fn record(&mut self, answer: Result<ProbeResult, String>, now: Instant) {
        if self.is_reachable() != Some(answer.is_ok()) {
            self.since = Some(now);
        }

        // An outage is no loss, and neither is a new cluster whose gateways do not listen yet.
        if answer.is_ok() && self.is_down() {
            self.probes.clear();
            self.recent = RecentRoundTrips::default();
        }
        self.count_probe(answer.is_err(), now);

        match answer {
            Err(problem) => self.problem = Some(problem),
            Ok(ProbeResult {
                connected,
                round_trip,
            }) => {
                self.problem = None;
                self.connected = connected.or(self.connected);
                // A probe on an open connection is a ping, which is recorded already.
                if connected.is_some() {
                    self.recent.record(round_trip, now);
                }

                self.round_trip = Some(match self.round_trip {
                    None => [round_trip, round_trip / 2],
                    Some([smoothed, variation]) => {
                        let difference = smoothed.abs_diff(round_trip);
                        [
                            (smoothed * 7 + round_trip) / 8,
                            (variation * 3 + difference) / 4,
                        ]
                    }
                });
            }
        }
    }

    fn count_probe(&mut self, has_failed: bool, now: Instant) {
        let [probes, failed] = self.total;
        self.total = [
            probes.saturating_add(1),
            failed.saturating_add(has_failed.into()),
        ];
        self.failures = if has_failed {
            self.failures.saturating_add(1)
        } else {
            0
        };

        self.probes
            .retain(|(at, _)| now.saturating_duration_since(*at) < LOSS_WINDOW);
        if self.probes.len() == MAX_PROBES {
            self.probes.pop_front();
        }
        self.probes.push_back((now, has_failed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn answer(round_trip: u64) -> Result<ProbeResult, String> {
        Ok(ProbeResult {
            connected: Some(ms(3 * round_trip)),
            round_trip: ms(round_trip),
        })
    }

    #[test]
    fn round_trip_time_is_smoothed() {
        let mut link = Link::default();
        let now = Instant::now();
        assert_eq!((link.is_reachable(), link.loss_percent()), (None, 0));

        for (round_trip, smoothed, variation) in [(80, 80, 40), (80, 80, 30), (160, 90, 42)] {
            link.record(answer(round_trip), now);
            let found = link
                .round_trip
                .map(|found| found.map(|found| u64::try_from(found.as_millis()).unwrap()));
            assert_eq!(found, Some([smoothed, variation]));
        }

        assert_eq!(link.connected, Some(ms(480)));
    }

    #[test]
    fn link_is_unreachable_after_two_failures() {
        let mut link = Link::default();
        let now = Instant::now();
        assert!(!link.is_down());

        link.record(Err("refused".to_owned()), now);
        assert!(link.is_down(), "no probe has succeeded yet");

        link.record(answer(5), now);
        link.record(Err("refused".to_owned()), now);
        assert!(!link.is_down());

        link.record(Err("refused".to_owned()), now);
        assert!(link.is_down());
    }

    #[test]
    fn link_forgets_failures_before_the_first_success() {
        let mut link = Link::default();
        let now = Instant::now();
        for _ in 0..4 {
            link.record(Err("refused".to_owned()), now);
        }
        assert_eq!(link.loss_percent(), 100);

        link.record(answer(5), now);
        assert_eq!(link.loss_percent(), 0);
        assert_eq!(link.total(), [5, 4]);

        link.record(Err("refused".to_owned()), now);
        link.record(answer(5), now);
        assert_eq!(link.loss_percent(), 33);
    }

    #[test]
    fn lost_probe_counts_for_a_minute() {
        let mut link = Link::default();
        let start = Instant::now();
        link.record(answer(5), start);
        link.record(Err("timeout".to_owned()), start);

        link.record(answer(5), start + ms(59_000));
        assert_eq!(link.loss_percent(), 33);

        link.record(answer(5), start + ms(61_000));
        assert_eq!(link.loss_percent(), 0);
    }

    #[test]
    fn ping_that_outlasts_an_outage_is_no_round_trip() {
        let mut link = Link::default();
        let now = Instant::now();
        link.record(answer(5), now);
        link.record_ping(ms(90_000), now);

        assert_eq!(link.recent.percentile(99), Some(ms(5)));
    }

    #[test]
    fn link_records_failure_time_and_recovers() {
        let mut link = Link::default();
        let start = Instant::now();
        link.record(answer(5), start);

        let later = start + ms(10);
        for now in [later, later + ms(10)] {
            link.record(Err("refused".to_owned()), now);
            assert_eq!(
                (link.is_reachable(), link.since),
                (Some(false), Some(later))
            );
        }

        assert_eq!(link.loss_percent(), 66);
        assert_eq!(
            link.round_trip.map(|[smoothed, _]| smoothed),
            Some(ms(5)),
            "measurements are kept"
        );

        link.record(answer(5), later + ms(90));
        assert_eq!(
            (link.is_reachable(), link.loss_percent(), link.since),
            (Some(true), 0, Some(later + ms(90)))
        );
    }
}
