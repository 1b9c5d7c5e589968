//! The recent round trips of a link, from which the gateway reports its latency.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use federation_model::link::ROUND_TRIP_WINDOW;

/// So many samples stay beyond the window, so that one outlier does not decide about an idle link.
pub(super) const MIN_SAMPLES: usize = 9;
/// Frequent pings must not displace a longer time.
const MAX_SAMPLES: usize = 64;
/// After a pause of this length, the earlier samples are outdated.
const MAX_PAUSE: Duration = Duration::from_secs(90);

/// The samples with the time of their arrival, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecentRoundTrips(VecDeque<(Instant, Duration)>);

impl RecentRoundTrips {
    pub(super) fn record(&mut self, sample: Duration, now: Instant) {
        if self.age(now).is_some_and(|age| age > MAX_PAUSE) {
            self.0.clear();
        }
        self.0.push_back((now, sample));

        while let Some((oldest, _)) = self.0.front()
            && self.0.len() > MIN_SAMPLES
            && (self.0.len() > MAX_SAMPLES || now.duration_since(*oldest) > ROUND_TRIP_WINDOW)
        {
            self.0.pop_front();
        }
    }

    /// `None` without samples. The percentile 0 is the shortest round trip.
    pub fn percentile(&self, percent: usize) -> Option<Duration> {
        let mut sorted: Vec<Duration> = self.0.iter().map(|(_, sample)| *sample).collect();
        sorted.sort_unstable();

        let index = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
        sorted.get(index).copied()
    }

    /// The time since the last sample.
    pub fn age(&self, now: Instant) -> Option<Duration> {
        let (last, _) = self.0.back()?;
        Some(now.saturating_duration_since(*last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pings a link, each `pause_ms` after the last response.
    struct Pinger {
        recent: RecentRoundTrips,
        now: Instant,
        pause_ms: u64,
    }

    impl Pinger {
        fn new(pause_ms: u64) -> Self {
            Self {
                recent: RecentRoundTrips::default(),
                now: Instant::now(),
                pause_ms,
            }
        }

        /// Returns the median in milliseconds after `seconds`.
        fn run(&mut self, round_trip_ms: u64, seconds: u64) -> Option<u128> {
            let end = self.now + Duration::from_secs(seconds);
            while self.now < end {
                self.now += Duration::from_millis(self.pause_ms + round_trip_ms);
                self.recent
                    .record(Duration::from_millis(round_trip_ms), self.now);
            }
            self.recent.percentile(50).map(|it| it.as_millis())
        }
    }

    #[test]
    fn median_of_a_link_in_use_follows_a_change_within_ten_seconds() {
        for [before, after] in [[30, 380], [380, 30], [5, 1_000]] {
            let mut pinger = Pinger::new(500);
            assert_eq!(pinger.run(before, 600), Some(before.into()));
            assert_eq!(pinger.run(after, 10), Some(after.into()));
        }
    }

    #[test]
    fn spike_does_not_change_the_median() {
        for pause_ms in [500, 25_000] {
            let mut pinger = Pinger::new(pause_ms);
            pinger.run(30, 600);

            assert_eq!(pinger.run(380, 5), Some(30));
            assert_eq!(
                pinger.recent.percentile(99),
                Some(Duration::from_millis(380))
            );
        }
    }

    #[test]
    fn sample_after_a_long_pause_stands_alone() {
        let mut pinger = Pinger::new(200_000);
        pinger.run(30, 3_600);
        assert_eq!(pinger.run(380, 1), Some(380));
    }
}
