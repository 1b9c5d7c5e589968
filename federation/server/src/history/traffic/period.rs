//! The calls of one period: as they are counted, stored on disk, kept in memory, and shown.

use std::collections::BTreeMap;

use federation_model::traffic::{Latencies, TrafficReport, TrafficStats};
use federation_model::{ClusterId, ServiceId};
use serde::{Deserialize, Serialize};

use super::MAX_PAIRS;
use crate::history::MINUTE_MILLIS;

/// Calls are not extrapolated from a shorter time, in milliseconds.
const MIN_REPORTED_MILLIS: u64 = 10_000;

/// The service and the calling cluster; `None`: clusters without a history of their own.
pub(super) type Pair = (ServiceId, Option<ClusterId>);

/// Kilobytes and the three percentiles, as buckets. Zero: not measured.
type Sizes = [u8; 4];

/// The calls of an incomplete period. Those of the current minute are apart from the history, so
/// that reports never wait while a minute ends.
#[derive(Debug, Default)]
pub(in crate::history) struct RecentCalls {
    calls: BTreeMap<Pair, TrafficStats>,
    /// The time that the reports of each cluster cover.
    reported_ms: BTreeMap<ClusterId, u64>,
    /// The time that restored calls cover, for all clusters.
    restored_ms: u64,
}

/// The calls of all pairs within a period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::history) struct Period {
    /// The first minute, since 1970.
    pub(super) minute: u32,
    /// Length in minutes.
    pub(in crate::history) length: u32,
    /// Calls, failed calls in thousandths, and sizes, by service and cluster. The calls of a period
    /// with missing reports are extrapolated.
    pairs: BTreeMap<String, BTreeMap<String, (u32, u16, Sizes)>>,
}

/// A server keeps up to 2.6 million points, so most numbers are buckets of [`Latencies`], which are
/// exact to 6 %.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredPoint {
    pub(super) minute: u32,
    failed: u16,
    calls: u8,
    sizes: Sizes,
}

/// The calls of one pair within a period.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Point {
    /// The first minute, since 1970.
    pub(crate) minute: u32,
    /// In minutes.
    pub(crate) length: u32,
    /// See [`TrafficStats::calls`].
    pub(crate) calls_per_minute: f32,
    /// Failed calls in thousandths.
    pub(crate) failed: u16,
    /// In both directions.
    pub(crate) kilobytes: u32,
    /// The 50th, 95th and 99th percentile in microseconds, if measured.
    pub(crate) latencies: Option<[u32; 3]>,
}

impl RecentCalls {
    /// Adds the calls of one report.
    pub(in crate::history) fn add(&mut self, caller: &ClusterId, report: &TrafficReport) {
        *self.reported_ms.entry(caller.clone()).or_default() += u64::from(report.interval_ms);

        for (service, stats) in report.by_service() {
            let pair = (service.clone(), Some(caller.clone()));
            let has_room = self.calls.len() < MAX_PAIRS || self.calls.contains_key(&pair);
            let pair = if has_room { pair } else { (pair.0, None) };

            if stats.has_calls() {
                self.calls.entry(pair).or_default().add(&stats);
            }
        }
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        self.restored_ms += other.restored_ms;
        for (cluster, millis) in &other.reported_ms {
            *self.reported_ms.entry(cluster.clone()).or_default() += millis;
        }
        for (pair, stats) in &other.calls {
            self.calls.entry(pair.clone()).or_default().add(stats);
        }
    }

    /// Adds up the callers of each service, except for the pairs that `stays` accepts.
    pub(super) fn merge_callers(&mut self, stays: impl Fn(&Pair) -> bool) {
        for (pair, stats) in std::mem::take(&mut self.calls) {
            let pair = if stays(&pair) { pair } else { (pair.0, None) };
            self.calls.entry(pair).or_default().add(&stats);
        }
    }
}

impl Period {
    pub(super) fn new(minute: u32, length: u32, recent: &RecentCalls) -> Self {
        let length_ms = u64::from(length) * MINUTE_MILLIS;
        let mut pairs: BTreeMap<String, BTreeMap<String, _>> = BTreeMap::new();

        for ((service, caller), stats) in &recent.calls {
            let reported_ms = caller.as_ref().map_or(length_ms, |caller| {
                recent.restored_ms + recent.reported_ms.get(caller).copied().unwrap_or(0)
            });
            let reported_ms = reported_ms.max(MIN_REPORTED_MILLIS);
            let calls = (u64::from(stats.calls()) * length_ms + reported_ms / 2) / reported_ms;

            let calls = u32::try_from(calls).unwrap_or(u32::MAX);
            let failed = u16::try_from(stats.failed_share().unwrap_or_default()).unwrap_or(1_000);
            let caller = caller.as_ref().map(ToString::to_string).unwrap_or_default();
            let callers = pairs.entry(service.to_string()).or_default();
            callers.insert(caller, (calls, failed, sizes(stats)));
        }

        Self {
            minute,
            length,
            pairs,
        }
    }

    pub(super) fn points(&self) -> impl Iterator<Item = (Pair, StoredPoint)> {
        self.entries().map(|(pair, (calls, failed, sizes))| {
            let point = StoredPoint {
                minute: self.minute,
                failed,
                calls: Latencies::bucket(calls),
                sizes,
            };
            (pair, point)
        })
    }

    /// An estimate of the calls behind the period, for the longer periods that include it.
    pub(super) fn to_calls(&self) -> RecentCalls {
        let estimate = |(pair, (calls, failed, sizes)): (Pair, (u32, u16, Sizes))| {
            let [kilobytes, p50, p95, p99] = sizes;
            let shares = [
                (p50, calls - calls / 10),
                (p95, calls / 12),
                (p99, calls / 60),
            ];
            let failed = u64::from(calls) * u64::from(failed) / 1_000;

            let stats = TrafficStats {
                connections: calls,
                failed_connections: u32::try_from(failed).unwrap_or(calls),
                bytes_received: u64::from(Latencies::middle(kilobytes)) * 1_000,
                latencies: Latencies::from_buckets(shares.into_iter().filter(|it| it.0 > 0)),
                ..TrafficStats::default()
            };
            (pair, stats)
        };

        RecentCalls {
            calls: self.entries().map(estimate).collect(),
            reported_ms: BTreeMap::new(),
            restored_ms: u64::from(self.length) * MINUTE_MILLIS,
        }
    }

    fn entries(&self) -> impl Iterator<Item = (Pair, (u32, u16, Sizes))> {
        let services = self.pairs.iter();
        let services = services.filter_map(|(service, it)| Some((service.parse().ok()?, it)));

        services.flat_map(|(service, callers): (ServiceId, _)| {
            let callers = callers.iter();
            callers.map(move |(caller, it)| ((service.clone(), caller.parse().ok()), *it))
        })
    }
}

impl StoredPoint {
    /// The point of a period of this length, in minutes.
    pub(super) fn to_point(self, length: u32) -> Point {
        let [kilobytes, p50, p95, p99] = self.sizes;
        Point {
            minute: self.minute,
            length,
            calls_per_minute: Latencies::middle(self.calls) as f32 / length as f32,
            failed: self.failed,
            kilobytes: Latencies::middle(kilobytes),
            latencies: (p50 > 0).then(|| [p50, p95, p99].map(Latencies::middle)),
        }
    }
}

fn sizes(stats: &TrafficStats) -> Sizes {
    let bytes = stats.bytes_sent.saturating_add(stats.bytes_received);
    let kilobytes = u32::try_from(bytes.div_ceil(1_000)).unwrap_or(u32::MAX);

    let percentile = |percent| {
        let micros = stats.latencies.percentile(percent);
        micros.map_or(0, |micros| Latencies::bucket(micros.max(1)))
    };

    [
        Latencies::bucket(kilobytes),
        percentile(50),
        percentile(95),
        percentile(99),
    ]
}
