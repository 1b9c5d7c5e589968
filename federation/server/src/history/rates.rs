//! The source of all rates on the dashboard and in the CLI. Kept in memory only.
//!
//! A single report is no measure: it can cover 100 ms, and an Envoy contributes only every 5 seconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::edge::{Edge, MAX_EDGES};
use federation_model::graph::{ClusterEdges, TimeRange};
use federation_model::measurements::{MAX_CALLS, Measurements};
use federation_model::{ClusterId, ServiceId, UnixMillis};

use super::window::{Sum, Window};

/// Maximum number of edges of all clusters. Each cluster has an equal part.
const MAX_TOTAL_EDGES: usize = 10_000;

/// An imported service, and the cluster that served it if that is known.
pub(crate) type CallKey = (ServiceId, Option<ClusterId>);

/// The windows of each reporting cluster.
#[derive(Debug, Default)]
pub(crate) struct RateWindows(BTreeMap<ClusterId, ClusterWindows>);

#[derive(Debug)]
struct ClusterWindows {
    calls: Window<CallKey>,
    edges: BTreeMap<TimeRange, Window<Arc<Edge>>>,
}

impl RateWindows {
    /// Adds one report.
    pub(super) fn add(&mut self, cluster: &ClusterId, report: &Measurements, now: UnixMillis) {
        let max_edges = MAX_EDGES.min(MAX_TOTAL_EDGES / self.0.len().max(1));
        let windows = self.0.entry(cluster.clone()).or_insert_with(|| ClusterWindows {
            calls: Window::new(TimeRange::MINUTE),
            edges: TimeRange::ALL.map(|range| (range, Window::new(range))).into(),
        });
        windows.calls.current(now).add(report.interval_ms, &report.calls, MAX_CALLS);
        for period in windows.edges.values_mut().map(|window| window.current(now)) {
            period.add(report.interval_ms, &report.edges, max_edges);
            period.is_truncated |= report.has_more_edges;
        }
    }

    /// Forgets the clusters that no longer report.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        self.0.retain(|_, windows| {
            windows.calls.expire(now) || windows.edges.values_mut().any(|window| window.expire(now))
        });
    }

    /// The selected calls of a cluster's clients to imported services, within the last minute.
    pub(crate) fn calls(
        &self,
        cluster: &ClusterId,
        now: UnixMillis,
        select: impl Fn(&CallKey) -> bool,
    ) -> Option<Sum<CallKey>> {
        Some(self.0.get(cluster)?.calls.sum(now, MAX_CALLS, select)).filter(|sum| sum.interval_ms > 0)
    }

    /// The edges of all clusters.
    pub(crate) fn edges(&self, range: TimeRange, now: UnixMillis) -> Vec<ClusterEdges> {
        let sums = self
            .0
            .values()
            .filter_map(|windows| Some(windows.edges.get(&range)?.sum(now, MAX_EDGES, |_| true)));
        sums.map(|Sum { interval_ms, calls, is_truncated }| ClusterEdges {
            interval_ms,
            edges: calls,
            is_truncated,
        })
        .collect()
    }
}
