//! Measurements of the link to a remote gateway.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use federation_model::ClusterId;

/// Number of recent probes for the loss rate.
const WINDOW: u32 = 32;
/// Number of consecutive failures after which a gateway is reported as unreachable.
const DOWN_AFTER: u32 = 2;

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
    /// Recent probes as bits, the newest in the lowest one; 1 means failed.
    failed: u32,
    probes: u32,
    /// Number of all probes, and of the failed ones.
    total: [u64; 2],
    /// Recent round-trip times, the newest last.
    recent: VecDeque<Duration>,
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

    /// Percentage of the last 32 probes that failed. The first success discards earlier failures.
    pub fn loss_percent(&self) -> u32 {
        (self.failed.count_ones() * 100)
            .checked_div(self.probes)
            .unwrap_or(0)
    }

    /// Whether the gateway is reported as unreachable.
    pub fn is_down(&self) -> bool {
        self.failed.trailing_ones() >= DOWN_AFTER.min(self.probes.max(1))
    }

    /// Percentile of the recent round-trip times; `None` without measurements.
    pub fn round_trip_percentile(&self, percent: usize) -> Option<Duration> {
        let mut sorted: Vec<Duration> = self.recent.iter().copied().collect();
        sorted.sort_unstable();
        let at = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
        sorted.get(at).copied()
    }

    /// Records the result of a probe.
    pub fn record(&mut self, answer: Result<ProbeResult, String>, now: Instant) {
        if self.is_reachable() != Some(answer.is_ok()) {
            self.since = Some(now);
        }

        // A new cluster publishes its address before its gateways listen. That is no loss.
        let is_first_success = answer.is_ok() && self.round_trip.is_none();
        if is_first_success {
            self.failed = 0;
            self.probes = 0;
        }

        self.probes = (self.probes + 1).min(WINDOW);
        let [probes, failed] = self.total;
        self.total = [
            probes.saturating_add(1),
            failed.saturating_add(answer.is_err().into()),
        ];
        self.failed = self.failed << 1 | u32::from(answer.is_err());

        match answer {
            Err(problem) => self.problem = Some(problem),
            Ok(ProbeResult {
                connected,
                round_trip,
            }) => {
                self.problem = None;
                self.connected = connected.or(self.connected);
                if self.recent.len() >= WINDOW as usize {
                    self.recent.pop_front();
                }

                self.recent.push_back(round_trip);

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
    fn link_reports_round_trip_percentiles() {
        let mut link = Link::default();
        let now = Instant::now();
        assert_eq!(link.round_trip_percentile(50), None);

        for round_trip in 1..=40 {
            link.record(answer(round_trip), now);
        }

        // The last 32 values are 9 to 40.
        assert_eq!(
            [50, 90, 99].map(|at| link.round_trip_percentile(at)),
            [24, 37, 40].map(|at| Some(ms(at)))
        );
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

        for _ in 0..WINDOW {
            link.record(answer(5), later + ms(90));
        }

        assert_eq!(
            (link.is_reachable(), link.loss_percent(), link.since),
            (Some(true), 0, Some(later + ms(90)))
        );
    }
}
