//! The calls to imported services within the last minute, as the pages show them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use federation_model::traffic::{Figures, ImportKey, Rates, TrafficStats, whole_per_minute};
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::outages::RecentOutage;
use crate::history::usage::ClientImport;

/// Maximum number of unavailable imports on a page about all services.
const MAX_UNAVAILABLE: usize = 200;

/// Calls from one cluster to one service.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(super) struct CallRates {
    from: String,
    /// `namespace/name` of the known calling workloads.
    workloads: BTreeSet<String>,
    service: String,
    /// The cluster that served the calls, if known.
    to: Option<String>,
    /// See [`Figures::per_minute`].
    per_minute: u64,
    connections_per_minute: u64,
    requests_per_minute: f64,
    open_connections: f64,
    /// Failed calls in thousandths.
    failed: u32,
    /// The calls during an outage are not counted.
    unavailable: Option<RecentOutage>,
    /// The 50th, 95th and 99th percentile in microseconds, if measured.
    latency: Option<[u32; 3]>,
    /// In both directions.
    bytes_per_second: u64,
}

/// An import that was unavailable within the last minute.
#[derive(Debug, Serialize)]
pub(super) struct UnavailableImport {
    #[serde(flatten)]
    import: ClientImport,
    #[serde(flatten)]
    outage: RecentOutage,
}

/// The calls that `select` accepts by calling cluster, service and target. Unavailable imports come
/// first, and then those with the most calls.
pub(super) fn rates(
    snapshot: &DashboardSnapshot,
    select: impl Fn(&ClusterId, &ServiceId, Option<&ClusterId>) -> bool,
) -> Vec<CallRates> {
    let outages = snapshot.past.outages().last_minute(snapshot.now);
    let mut without_calls = outages.clone();
    let mut workloads: BTreeMap<ClusterId, Workloads> = BTreeMap::new();
    let mut rates = Vec::new();

    for_each(snapshot, &select, |from, key, stats, interval_ms| {
        let import = ClientImport {
            service: key.0.clone(),
            client: from.clone(),
        };
        without_calls.remove(&import);

        let of_client = workloads.entry(from.clone());
        let of_client = of_client.or_insert_with(|| client_workloads(snapshot, from));
        rates.push(CallRates {
            workloads: of_client.remove(key).unwrap_or_default(),
            unavailable: outages.get(&import).cloned(),
            ..call_rates(from, key, stats, interval_ms)
        });
    });

    for (import, outage) in without_calls {
        if select(&import.client, &import.service, None) {
            rates.push(CallRates {
                from: import.client.to_string(),
                service: import.service.to_string(),
                unavailable: Some(outage),
                ..CallRates::default()
            });
        }
    }

    rates.sort_by_key(|row| (row.unavailable.is_none(), Reverse(row.per_minute)));
    rates
}

pub(super) fn unavailable_imports(snapshot: &DashboardSnapshot) -> Vec<UnavailableImport> {
    let outages = snapshot.past.outages().last_minute(snapshot.now);
    let listed = outages.into_iter().take(MAX_UNAVAILABLE);
    listed
        .map(|(import, outage)| UnavailableImport { import, outage })
        .collect()
}

type Workloads = BTreeMap<ImportKey, BTreeSet<String>>;

fn client_workloads(snapshot: &DashboardSnapshot, client: &ClusterId) -> Workloads {
    let mut workloads = Workloads::new();
    let edges = snapshot.past.rates().import_edges(client, snapshot.now);

    for edge in edges.keys() {
        if let Some((import, name)) = edge.import().zip(edge.source.qualified_name()) {
            workloads.entry(import).or_default().insert(name);
        }
    }
    workloads
}

fn call_rates(
    from: &ClusterId,
    (service, to): &ImportKey,
    stats: &TrafficStats,
    interval_ms: u32,
) -> CallRates {
    let figures = stats.figures(interval_ms);
    CallRates {
        from: from.to_string(),
        service: service.to_string(),
        to: to.as_ref().map(ToString::to_string),
        per_minute: figures.whole_per_minute(),
        connections_per_minute: whole_per_minute(stats.connections, interval_ms),
        requests_per_minute: figures.requests_per_minute,
        open_connections: figures.open_connections,
        failed: figures.failed_share,
        latency: figures.latency_micros,
        bytes_per_second: figures.bytes_per_second,
        ..CallRates::default()
    }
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
