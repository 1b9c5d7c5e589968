//! The calls of the last week: the last hour by minute, the last day by quarter of an hour, and
//! before that by hour. Limited in memory.

mod period;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use federation_model::{ClusterId, ServiceId, UnixMillis};

pub(crate) use self::period::Point;
use self::period::{Pair, StoredPoint};
pub(super) use self::period::{Period, RecentCalls};
use super::usage::ClientImport;
use super::{MINUTE_MILLIS, push_exact};

/// Maximum number of pairs of a calling cluster and a service with a history of their own. The
/// calls of further clusters to a service are added up.
const MAX_PAIRS: usize = 8_000;

/// The length of the periods and the time for which they are kept, in minutes. The finest first.
const STEPS: [(u32, u32); 3] = [(1, 60), (15, 24 * 60), (60, 7 * 24 * 60)];

/// The history of all pairs.
#[derive(Debug, Default)]
pub(crate) struct TrafficHistory {
    /// The points of each of the [`STEPS`].
    series: BTreeMap<Pair, [VecDeque<StoredPoint>; 3]>,
    /// The first minute and the calls of the incomplete quarter and hour, by their length.
    incomplete: BTreeMap<u32, (u32, RecentCalls)>,
    /// The first minute that has not ended.
    next_minute: u32,
}

impl TrafficHistory {
    /// Adds the calls of a full minute. Returns the periods that are complete.
    pub(super) fn close_minute(&mut self, mut calls: RecentCalls, now: UnixMillis) -> Vec<Period> {
        let minute = minute_of(now).saturating_sub(1);
        if self.series.len() >= MAX_PAIRS {
            calls.merge_callers(|pair| self.series.contains_key(pair));
        }

        let mut periods = vec![Period::new(minute, 1, &calls)];
        for (length, _) in STEPS.into_iter().skip(1) {
            periods.extend(self.accumulate(length, minute, &calls));
        }

        periods.iter().for_each(|period| self.insert(period));
        self.expire(minute_of(now));
        periods
    }

    /// Adds stored periods: the longest first, and those of one length oldest first. Returns the
    /// periods that a stop of the server had left incomplete.
    pub(super) fn restore(
        &mut self,
        stored: impl Iterator<Item = Period>,
        now: UnixMillis,
    ) -> Vec<Period> {
        let mut ends: BTreeMap<u32, u32> = BTreeMap::new();
        let mut completed = Vec::new();

        for period in stored.filter(|period| period.minute <= minute_of(now)) {
            self.insert(&period);
            ends.insert(period.length, period.minute.saturating_add(period.length));
            if period.length > 1 {
                continue;
            }

            for (length, _) in STEPS.into_iter().skip(1) {
                if ends.get(&length).is_none_or(|end| period.minute >= *end) {
                    completed.extend(self.accumulate(length, period.minute, &period.to_calls()));
                }
            }
        }

        completed.iter().for_each(|period| self.insert(period));
        self.expire(minute_of(now));
        completed
    }

    /// The calls to a service by calling cluster, oldest first. Each time has the finest step that
    /// is kept.
    pub(crate) fn of(&self, service: &ServiceId) -> Vec<(Option<ClusterId>, Vec<Point>)> {
        let [(_, by_minute), (quarter, by_quarter), (hour, _)] = STEPS;
        let ago = |minutes: u32| self.next_minute.saturating_sub(minutes);
        let first_minute = ago(by_minute).next_multiple_of(quarter);
        let first_quarter = ago(by_quarter).next_multiple_of(hour);

        let pairs = self.series.range((service.clone(), None)..);
        let mut all = Vec::new();

        for ((_, caller), series) in pairs.take_while(|((of, _), _)| of == service) {
            let [minutes, quarters, hours] = series;
            let steps = [
                (hours, hour, 0..first_quarter),
                (quarters, quarter, first_quarter..first_minute),
                (minutes, 1, first_minute..u32::MAX),
            ];

            let mut points = Vec::new();
            for (stored, length, range) in steps {
                let shown = stored.iter().filter(|point| range.contains(&point.minute));
                points.extend(shown.map(|point| point.to_point(length)));
            }
            all.push((caller.clone(), points));
        }
        all
    }

    /// The end of the last period with calls, for each import.
    pub(super) fn last_calls(&self) -> impl Iterator<Item = (ClientImport, UnixMillis)> {
        self.series
            .iter()
            .filter_map(|((service, client), series)| {
                let last = series.iter().find_map(VecDeque::back)?;
                let import = ClientImport {
                    service: service.clone(),
                    client: client.clone()?,
                };
                Some((
                    import,
                    UnixMillis(u64::from(last.minute + 1) * MINUTE_MILLIS),
                ))
            })
    }

    /// Adds a minute to the period of this length. Returns the periods that are complete.
    fn accumulate(&mut self, length: u32, minute: u32, calls: &RecentCalls) -> Vec<Period> {
        let start = minute - minute % length;
        let mut complete = Vec::new();

        let mut sum = match self.incomplete.remove(&length) {
            Some((first, sum)) if first == start => sum,
            Some((first, sum)) => {
                complete.push(Period::new(first, length, &sum));
                RecentCalls::default()
            }
            None => RecentCalls::default(),
        };
        sum.add_all(calls);

        if minute + 1 == start + length {
            complete.push(Period::new(start, length, &sum));
        } else {
            self.incomplete.insert(length, (start, sum));
        }
        complete
    }

    fn insert(&mut self, period: &Period) {
        let Some(step) = STEPS
            .iter()
            .position(|(length, _)| *length == period.length)
        else {
            return;
        };

        for (pair, point) in period.points() {
            if let Some(queue) = self.series.entry(pair).or_default().get_mut(step) {
                push_exact(queue, point);
            }
        }
    }

    fn expire(&mut self, next_minute: u32) {
        self.next_minute = next_minute;
        self.series.retain(|_, series| {
            for (queue, (_, kept)) in series.iter_mut().zip(STEPS) {
                queue.retain(|point| point.minute >= next_minute.saturating_sub(kept));
            }
            series.iter().any(|queue| !queue.is_empty())
        });
    }
}

fn minute_of(now: UnixMillis) -> u32 {
    u32::try_from(now.0 / MINUTE_MILLIS).unwrap_or(u32::MAX)
}
