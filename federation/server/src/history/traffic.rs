//! The calls of the last 24 hours: the last hour by minute, before that by quarter of an hour.
//! Limited in memory.

use std::collections::{BTreeMap, VecDeque};

use federation_health::measurements::Measurements;
use federation_model::traffic::{Latencies, TrafficStats};
use federation_model::{ClusterId, ServiceId, UnixMillis};
use serde::{Deserialize, Serialize};

use super::push_exact;

/// Maximum number of pairs of a calling cluster and a service with a history of their own. The
/// calls of further clusters to a service are added up.
const MAX_PAIRS: usize = 8_000;
/// Minutes kept by minute, and quarters of an hour kept after that.
const MINUTES: usize = 60;
const QUARTERS: usize = 96;
/// Length of a quarter in minutes.
const QUARTER: u32 = 15;

/// The service and the calling cluster; `None`: clusters without a history of their own.
type Pair = (ServiceId, Option<ClusterId>);

/// Calls within one minute or quarter of an hour.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Point {
    /// The first minute, since 1970.
    pub(crate) minute: u32,
    /// See [`TrafficStats::calls`].
    pub(crate) calls_per_minute: f32,
    /// Failed calls in thousandths.
    pub(crate) failed: u16,
    /// In both directions.
    pub(crate) kilobytes: u32,
    /// The 50th, 95th and 99th percentile in microseconds, if measured.
    pub(crate) latencies: Option<[u32; 3]>,
}

/// A stored [`Point`]. A server keeps up to 1.2 million, so most numbers are buckets of
/// [`Latencies`], which are exact to 6 %.
#[derive(Debug, Clone, Copy)]
struct StoredPoint {
    minute: u32,
    failed: u16,
    calls: u8,
    sizes: Sizes,
}

/// Kilobytes and the three percentiles, as buckets. Zero: not measured.
type Sizes = [u8; 4];

/// The calls of all pairs within a period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Period {
    minute: u32,
    /// Length in minutes.
    length: u32,
    /// Calls, failed calls in thousandths, and sizes, by service and cluster.
    pairs: BTreeMap<String, BTreeMap<String, (u32, u16, Sizes)>>,
}

#[derive(Debug, Default)]
struct Series {
    minutes: VecDeque<StoredPoint>,
    quarters: VecDeque<StoredPoint>,
}

/// Calls since the last full minute. Apart from the history, so that reports never wait while a
/// minute ends.
#[derive(Debug, Default)]
pub(super) struct RecentCalls(BTreeMap<Pair, TrafficStats>);

/// The history of all pairs.
#[derive(Debug, Default)]
pub(crate) struct TrafficHistory {
    series: BTreeMap<Pair, Series>,
    /// Calls since the last full quarter.
    quarter: BTreeMap<Pair, TrafficStats>,
}

impl StoredPoint {
    /// The point of a period of this length, in minutes.
    fn point(&self, length: u32) -> Point {
        let [kilobytes, p50, p95, p99] = self.sizes;
        Point {
            minute: self.minute,
            calls_per_minute: Latencies::middle(self.calls) as f32 / length as f32,
            failed: self.failed,
            kilobytes: Latencies::middle(kilobytes),
            latencies: (p50 > 0).then(|| [p50, p95, p99].map(Latencies::middle)),
        }
    }
}

impl RecentCalls {
    /// Adds the calls of one report.
    pub(super) fn add(&mut self, caller: &ClusterId, measurements: &Measurements) {
        for (service, stats) in measurements.traffic.by_service() {
            let pair = (service.clone(), Some(caller.clone()));
            let has_room = self.0.len() < MAX_PAIRS || self.0.contains_key(&pair);
            let pair = if has_room { pair } else { (pair.0, None) };
            self.0.entry(pair).or_default().add(&stats);
        }
    }
}

impl TrafficHistory {
    /// Adds the calls of a full minute. Returns the periods that are complete.
    pub(super) fn close_minute(&mut self, recent: RecentCalls, now: UnixMillis) -> Vec<Period> {
        let minute = minute_of(now).saturating_sub(1);
        let mut calls: BTreeMap<Pair, TrafficStats> = BTreeMap::new();
        for (pair, stats) in recent.0 {
            let has_room = self.series.len() < MAX_PAIRS || self.series.contains_key(&pair);
            let pair = if has_room { pair } else { (pair.0, None) };
            calls.entry(pair).or_default().add(&stats);
        }

        for (pair, stats) in &calls {
            self.quarter.entry(pair.clone()).or_default().add(stats);
        }

        let mut periods = vec![Period::new(minute, 1, &calls)];
        if (minute + 1).is_multiple_of(QUARTER) {
            let calls = std::mem::take(&mut self.quarter);
            periods.push(Period::new(minute + 1 - QUARTER, QUARTER, &calls));
        }

        periods.iter().for_each(|period| self.insert(period));
        self.expire(minute);
        periods
    }

    /// Adds stored periods, oldest first.
    pub(super) fn restore(&mut self, periods: Vec<Period>) {
        periods.iter().for_each(|period| self.insert(period));
    }

    /// The calls to a service by calling cluster, oldest first.
    pub(crate) fn of(&self, service: &ServiceId) -> Vec<(Option<ClusterId>, Vec<Point>)> {
        let pairs = self
            .series
            .range((service.clone(), None)..)
            .take_while(|((of, _), _)| of == service);

        let points = |((_, caller), series): (&Pair, &Series)| {
            // Minutes are more exact, where they exist.
            let first_minute = series
                .minutes
                .front()
                .map_or(u32::MAX, |point| point.minute);

            let older = series
                .quarters
                .iter()
                .filter(|point| point.minute + QUARTER <= first_minute);
            let older = older.map(|point| point.point(QUARTER));

            (
                caller.clone(),
                older
                    .chain(series.minutes.iter().map(|point| point.point(1)))
                    .collect(),
            )
        };

        pairs.map(points).collect()
    }

    fn insert(&mut self, period: &Period) {
        for (service, callers) in &period.pairs {
            let Ok(service) = service.parse::<ServiceId>() else {
                continue;
            };

            for (caller, (calls, failed, sizes)) in callers {
                let series = self
                    .series
                    .entry((service.clone(), caller.parse().ok()))
                    .or_default();
                let minute = period.minute;
                let calls = Latencies::bucket(*calls);
                let failed = *failed;
                let sizes = *sizes;

                let queue = if period.is_minute() {
                    &mut series.minutes
                } else {
                    &mut series.quarters
                };

                push_exact(
                    queue,
                    StoredPoint {
                        minute,
                        failed,
                        calls,
                        sizes,
                    },
                );
            }
        }
    }

    fn expire(&mut self, minute: u32) {
        let age = |points: usize, length: u32| {
            minute.saturating_sub(u32::try_from(points).unwrap_or(u32::MAX) * length)
        };
        let first_minute = age(MINUTES, 1);
        let first_quarter = age(QUARTERS, QUARTER);

        self.series.retain(|_, series| {
            series.minutes.retain(|point| point.minute > first_minute);
            series.quarters.retain(|point| point.minute > first_quarter);
            !series.minutes.is_empty() || !series.quarters.is_empty()
        });
    }
}

impl Period {
    fn new(minute: u32, length: u32, calls: &BTreeMap<Pair, TrafficStats>) -> Self {
        let mut pairs: BTreeMap<String, BTreeMap<String, _>> = BTreeMap::new();
        for ((service, caller), stats) in calls {
            let caller = caller.as_ref().map(ToString::to_string).unwrap_or_default();
            pairs
                .entry(service.to_string())
                .or_default()
                .insert(caller, summary(stats));
        }

        Self {
            minute,
            length,
            pairs,
        }
    }

    /// Whether it is still part of the history.
    pub(super) fn is_current(&self, now: UnixMillis) -> bool {
        let kept = if self.length == 1 { MINUTES } else { QUARTERS };
        let minutes = u32::try_from(kept)
            .unwrap_or(u32::MAX)
            .saturating_mul(self.length);
        (self.minute..=self.minute.saturating_add(minutes)).contains(&minute_of(now))
    }

    /// Whether it is one minute long.
    pub(super) fn is_minute(&self) -> bool {
        self.length == 1
    }
}

/// Calls, failed calls in thousandths, and sizes.
fn summary(stats: &TrafficStats) -> (u32, u16, Sizes) {
    let kilobytes = stats
        .bytes_sent
        .saturating_add(stats.bytes_received)
        .div_ceil(1_000);
    let kilobytes = u32::try_from(kilobytes).unwrap_or(u32::MAX);

    let percentile = |percent| {
        stats
            .latencies
            .percentile(percent)
            .map_or(0, |micros| Latencies::bucket(micros.max(1)))
    };

    let failed = u16::try_from(stats.failed_share().unwrap_or_default()).unwrap_or(1_000);

    (
        stats.calls(),
        failed,
        [
            Latencies::bucket(kilobytes),
            percentile(50),
            percentile(95),
            percentile(99),
        ],
    )
}

fn minute_of(now: UnixMillis) -> u32 {
    u32::try_from(now.0 / 60_000).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use federation_model::testing;

    use super::*;

    /// Minute 3,000 is the start of a quarter.
    fn at(minute: u64) -> UnixMillis {
        UnixMillis((3_000 + minute) * 60_000)
    }

    fn calls(service: &str, connections: u32) -> Measurements {
        let stats = TrafficStats {
            connections,
            ..TrafficStats::default()
        };
        testing::measured_imports([((testing::parse(service), None), stats)]).into()
    }

    /// Minutes and rounded calls per minute.
    fn points(history: &TrafficHistory, service: &str) -> Vec<(u32, String)> {
        let all = history.of(&testing::parse(service));
        let points = all.iter().flat_map(|(_, points)| points);
        points
            .map(|point| {
                (
                    point.minute - 3_000,
                    format!("{:.0}", point.calls_per_minute),
                )
            })
            .collect()
    }

    #[test]
    fn last_hour_is_kept_by_minute_and_the_day_by_quarter() {
        let mut history = TrafficHistory::default();
        let east = testing::parse("east");
        let mut stored = Vec::new();
        for minute in 1..=120 {
            let mut recent = RecentCalls::default();
            recent.add(&east, &calls("demo/a", 4));
            stored.extend(history.close_minute(recent, at(minute)));
        }
        let all = points(&history, "demo/a");
        let minutes: Vec<u32> = all.iter().map(|(minute, _)| *minute).collect();
        assert_eq!(
            minutes,
            [0, 15, 30, 45]
                .into_iter()
                .chain(60..120)
                .collect::<Vec<_>>()
        );
        assert!(all.iter().all(|(_, calls)| calls == "4"), "{all:?}");
        assert!(points(&history, "demo/b").is_empty());

        let mut restored = TrafficHistory::default();
        stored.retain(|period| period.is_current(at(120)));
        restored.restore(stored);
        assert_eq!(points(&restored, "demo/a"), all);
        for minute in 121..=(120 + 25 * 60) {
            restored.close_minute(RecentCalls::default(), at(minute));
        }
        assert!(restored.series.is_empty());
    }

    #[test]
    fn number_of_series_is_limited() {
        let mut history = TrafficHistory::default();
        for (minute, first) in [(1, 0), (2, MAX_PAIRS)] {
            let mut recent = RecentCalls::default();
            for caller in first..=first + MAX_PAIRS {
                recent.add(&testing::parse(&format!("c{caller}")), &calls("demo/a", 1));
            }
            history.close_minute(recent, at(minute));
        }

        let all = history.of(&testing::parse("demo/a"));
        assert_eq!(
            (all.len(), all[0].0.clone(), all[0].1[0].calls_per_minute),
            (MAX_PAIRS + 1, None, 1.0)
        );
    }
}
