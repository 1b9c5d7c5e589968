//! The sum of one cluster's reports within a time range.

use std::collections::VecDeque;

use federation_model::UnixMillis;
use federation_model::graph::TimeRange;
use federation_model::traffic::TrafficReport;

/// Number of complete periods in a range. With the current one, a window covers up to a third more
/// than its range.
const PERIODS: u64 = 3;

/// Reports by period, the oldest first.
#[derive(Debug)]
pub(super) struct Window {
    period_ms: u64,
    /// With their number since 1970.
    periods: VecDeque<(u64, TrafficReport)>,
}

impl Window {
    pub(super) fn new(range: TimeRange) -> Self {
        Self {
            period_ms: u64::from(range.seconds()) * 1_000 / PERIODS,
            periods: VecDeque::new(),
        }
    }

    /// The period for a new report. If the clock went back, it is the latest one.
    pub(super) fn current(&mut self, now: UnixMillis) -> &mut TrafficReport {
        self.expire(now);
        let number = now.0 / self.period_ms;
        let current = self
            .periods
            .pop_back_if(|(last, _)| *last >= number)
            .unwrap_or_else(|| (number, TrafficReport::default()));
        &mut self.periods.push_back_mut(current).1
    }

    /// Returns whether any report remains.
    pub(super) fn expire(&mut self, now: UnixMillis) -> bool {
        let first = self.first(now);
        self.periods.retain(|(number, _)| *number >= first);
        !self.periods.is_empty()
    }

    /// Adds up the periods with `add`. Recent ones come first, so that a limit drops old keys.
    pub(super) fn sum(
        &self,
        now: UnixMillis,
        add: impl Fn(&mut TrafficReport, &TrafficReport),
    ) -> TrafficReport {
        let mut sum = TrafficReport::default();
        for period in self.periods(now) {
            sum.interval_ms = sum.interval_ms.saturating_add(period.interval_ms);
            add(&mut sum, period);
        }

        sum
    }

    /// The current periods, the latest first.
    pub(super) fn periods(&self, now: UnixMillis) -> impl Iterator<Item = &TrafficReport> {
        let first = self.first(now);
        let current = self
            .periods
            .iter()
            .filter(move |(number, _)| *number >= first);
        current.rev().map(|(_, period)| period)
    }

    fn first(&self, now: UnixMillis) -> u64 {
        (now.0 / self.period_ms).saturating_sub(PERIODS)
    }
}
