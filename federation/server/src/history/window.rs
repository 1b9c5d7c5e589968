//! The sum of one cluster's reports within a time range.

use std::collections::{BTreeMap, VecDeque};

use federation_model::UnixMillis;
use federation_model::calls::CallStats;
use federation_model::graph::TimeRange;

/// Number of complete periods in a range. With the current one, a window covers up to a third more than its range.
const PERIODS: u64 = 3;

/// Reports by period, the oldest first.
#[derive(Debug)]
pub(super) struct Window<K> {
    period_ms: u64,
    /// With their number since 1970.
    periods: VecDeque<(u64, Sum<K>)>,
}

/// The sum of some reports.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sum<K> {
    /// The time that they cover.
    pub(crate) interval_ms: u32,
    pub(crate) calls: BTreeMap<K, CallStats>,
    /// Whether a limit dropped some keys.
    pub(crate) is_truncated: bool,
}

impl<K: Ord + Clone> Sum<K> {
    fn new() -> Self {
        Self { interval_ms: 0, calls: BTreeMap::new(), is_truncated: false }
    }

    /// Keeps at most `max_keys` keys.
    pub(super) fn add<'a>(
        &mut self,
        interval_ms: u32,
        calls: impl IntoIterator<Item = (&'a K, &'a CallStats)>,
        max_keys: usize,
    ) where
        K: 'a,
    {
        self.interval_ms = self.interval_ms.saturating_add(interval_ms);
        for (key, stats) in calls {
            if let Some(sum) = self.calls.get_mut(key) {
                sum.add(stats);
            } else if self.calls.len() < max_keys {
                self.calls.insert(key.clone(), stats.clone());
            } else {
                self.is_truncated = true;
            }
        }
    }
}

impl<K: Ord + Clone> Window<K> {
    pub(super) fn new(range: TimeRange) -> Self {
        Self { period_ms: u64::from(range.seconds()) * 1_000 / PERIODS, periods: VecDeque::new() }
    }

    /// The period for a new report. If the clock went back, it is the latest one.
    pub(super) fn current(&mut self, now: UnixMillis) -> &mut Sum<K> {
        self.expire(now);
        let number = now.0 / self.period_ms;
        let current =
            self.periods.pop_back_if(|(last, _)| *last >= number).unwrap_or_else(|| (number, Sum::new()));
        &mut self.periods.push_back_mut(current).1
    }

    /// Returns whether any report remains.
    pub(super) fn expire(&mut self, now: UnixMillis) -> bool {
        let first = self.first(now);
        self.periods.retain(|(number, _)| *number >= first);
        !self.periods.is_empty()
    }

    /// The sum of the selected keys. Recent ones have priority.
    pub(super) fn sum(&self, now: UnixMillis, max_keys: usize, select: impl Fn(&K) -> bool) -> Sum<K> {
        let mut sum = Sum::new();
        for (_, period) in self.periods.iter().rev().filter(|(number, _)| *number >= self.first(now)) {
            sum.add(period.interval_ms, period.calls.iter().filter(|(key, _)| select(key)), max_keys);
            sum.is_truncated |= period.is_truncated;
        }
        sum
    }

    fn first(&self, now: UnixMillis) -> u64 {
        (now.0 / self.period_ms).saturating_sub(PERIODS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(requests: u32) -> CallStats {
        CallStats { requests, ..CallStats::default() }
    }

    #[test]
    fn window_keeps_calls_after_an_empty_report_until_its_range_ends() {
        let mut window = Window::new(TimeRange::MINUTE);
        window.current(UnixMillis(19_000)).add(5_000, [(&'a', &requests(7))], 9);
        window.current(UnixMillis(21_000)).add(100, [], 9);
        let sum = |millis| window.sum(UnixMillis(millis), 9, |_| true);
        assert_eq!(
            sum(79_000),
            Sum { interval_ms: 5_100, calls: [('a', requests(7))].into(), is_truncated: false }
        );
        assert_eq!(sum(80_000).calls, [].into());
        assert!(!window.expire(UnixMillis(100_000)));
    }

    #[test]
    fn full_window_counts_known_keys_and_reports_the_others() {
        let mut window = Window::new(TimeRange::MINUTE);
        for key in ['a', 'b', 'a'] {
            window.current(UnixMillis(0)).add(1, [(&key, &requests(1))], 1);
        }
        let expected = Sum { interval_ms: 3, calls: [('a', requests(2))].into(), is_truncated: true };
        assert_eq!(window.sum(UnixMillis(0), 9, |_| true), expected);
    }
}
