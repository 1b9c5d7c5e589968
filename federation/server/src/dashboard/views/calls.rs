//! The calls to imported services within the last minute, as the pages show them.

use std::collections::BTreeMap;

use federation_model::traffic::{Figures, Rates, TrafficStats, whole_per_minute};
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use federation_model::traffic::ImportKey;

/// Calls from one cluster to one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct CallRates {
    from: String,
    service: String,
    /// The cluster that served the calls, if known.
    to: Option<String>,
    /// See [`Figures::per_minute`].
    per_minute: u64,
    connections_per_minute: u64,
    /// Failed calls in thousandths.
    failed: u32,
    /// The 50th, 95th and 99th percentile in microseconds, if measured.
    latency: Option<[u32; 3]>,
    /// In both directions.
    bytes_per_second: u64,
}

/// The calls that `select` accepts by calling cluster, service and target; most calls first.
pub(super) fn rates(
    snapshot: &DashboardSnapshot,
    select: impl Fn(&ClusterId, &ServiceId, Option<&ClusterId>) -> bool,
) -> Vec<CallRates> {
    let mut rates = Vec::new();
    for_each(
        snapshot,
        select,
        |from, (service, to), stats, interval_ms| {
            let figures = stats.figures(interval_ms);
            rates.push(CallRates {
                from: from.to_string(),
                service: service.to_string(),
                to: to.as_ref().map(ToString::to_string),
                per_minute: figures.whole_per_minute(),
                connections_per_minute: whole_per_minute(stats.connections, interval_ms),
                failed: figures.failed_share,
                latency: figures.latency_micros,
                bytes_per_second: figures.bytes_per_second,
            });
        },
    );

    rates.sort_by_key(|row| std::cmp::Reverse(row.per_minute));
    rates
}

/// Adds up the calls with the same key. Calls without a key are left out.
pub(super) fn sums<K: Ord>(
    snapshot: &DashboardSnapshot,
    key: impl Fn(&ClusterId, &ImportKey) -> Option<K>,
) -> BTreeMap<K, Figures> {
    let mut sums: BTreeMap<K, Rates> = BTreeMap::new();
    let all = |_: &_, _: &_, _: Option<&_>| true;
    for_each(snapshot, all, |from, call, stats, interval_ms| {
        if let Some(key) = key(from, call) {
            sums.entry(key).or_default().add(stats, interval_ms);
        }
    });

    sums.into_iter()
        .map(|(key, rates)| (key, rates.figures()))
        .collect()
}

/// The last argument of `visit` is the interval in milliseconds.
fn for_each(
    snapshot: &DashboardSnapshot,
    select: impl Fn(&ClusterId, &ServiceId, Option<&ClusterId>) -> bool,
    mut visit: impl FnMut(&ClusterId, &ImportKey, &TrafficStats, u32),
) {
    for from in snapshot.state.clusters().map(|cluster| &cluster.id) {
        let sum = snapshot
            .past
            .rates()
            .imports(from, snapshot.now, |(service, to)| {
                select(from, service, to.as_ref())
            });

        let Some(sum) = sum else { continue };
        for (call, stats) in sum.imports.iter().filter(|(_, stats)| stats.has_calls()) {
            visit(from, call, stats, sum.interval_ms);
        }
    }
}
