//! The source of all rates on the dashboard and in the CLI. Kept in memory only.
//!
//! A single report is no measure: it can cover 100 ms, and an Envoy contributes only every 5
//! seconds.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::graph::TimeRange;
use federation_model::traffic::{Edges, ImportKey, MAX_EDGES, TrafficReport};
use federation_model::{ClusterId, ServiceId, UnixMillis};

use super::window::Window;

/// Maximum number of edges of all clusters. Each cluster has an equal part.
const MAX_TOTAL_EDGES: usize = 10_000;

/// The windows of each reporting cluster.
#[derive(Debug, Default)]
pub(crate) struct RateWindows(BTreeMap<ClusterId, BTreeMap<TimeRange, Window>>);

impl RateWindows {
    /// Adds one report. Only the shortest window keeps its imports, because [`super::traffic`] has
    /// their history.
    pub(super) fn add(&mut self, cluster: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        let max_edges = MAX_EDGES.min(MAX_TOTAL_EDGES / self.0.len().max(1));
        let windows = self.0.entry(cluster.clone()).or_default();

        for range in TimeRange::ALL {
            let period = windows
                .entry(range)
                .or_insert_with(|| Window::new(range))
                .current(now);
            period.interval_ms = period.interval_ms.saturating_add(report.interval_ms);
            period.add_edges(report, max_edges);

            if range == TimeRange::MINUTE {
                period.add_imports(report, |_| true);
            }
        }
    }

    /// Forgets the clusters that no longer report.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        self.0
            .retain(|_, windows| windows.values_mut().any(|window| window.expire(now)));
    }

    /// The selected traffic of a cluster's clients to imported services, within the last minute.
    pub(crate) fn imports(
        &self,
        cluster: &ClusterId,
        now: UnixMillis,
        select: impl Fn(&ImportKey) -> bool,
    ) -> Option<TrafficReport> {
        let window = self.0.get(cluster)?.get(&TimeRange::MINUTE)?;
        let sum = window.sum(now, |sum, period| sum.add_imports(period, &select));
        if sum.interval_ms > 0 { Some(sum) } else { None }
    }

    /// The edges from the clients of `cluster` to imported services, within the last minute.
    pub(crate) fn import_edges(&self, cluster: &ClusterId, now: UnixMillis) -> Edges {
        let Some(window) = self
            .0
            .get(cluster)
            .and_then(|it| it.get(&TimeRange::MINUTE))
        else {
            return Edges::new();
        };

        let mut edges = window
            .sum(now, |sum, period| sum.add_edges(period, MAX_EDGES))
            .edges;
        edges.retain(|edge, _| {
            edge.source.cluster.as_ref() == Some(cluster) && edge.import().is_some()
        });
        edges
    }

    /// `namespace/name` of the workloads in `cluster` that have called `service` in the last minutes.
    pub(super) fn client_workloads(
        &self,
        cluster: &ClusterId,
        service: &ServiceId,
        now: UnixMillis,
    ) -> BTreeSet<String> {
        let host = service.host();
        let window = self
            .0
            .get(cluster)
            .and_then(|it| it.get(&TimeRange::QUARTER));
        let periods = window.into_iter().flat_map(|window| window.periods(now));

        periods
            .flat_map(|period| period.edges.keys())
            .filter(|edge| edge.host.as_str() == host)
            .filter(|edge| edge.source.cluster.as_ref() == Some(cluster))
            .filter_map(|edge| edge.source.qualified_name())
            .collect()
    }

    /// The edges of each cluster.
    pub(crate) fn edges(&self, range: TimeRange, now: UnixMillis) -> Vec<TrafficReport> {
        let windows = self.0.values().filter_map(|windows| windows.get(&range));
        windows
            .map(|window| window.sum(now, |sum, period| sum.add_edges(period, MAX_EDGES)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::{measured_imports, parse};
    use federation_model::traffic::TrafficStats;

    use super::*;

    #[test]
    fn window_keeps_traffic_after_an_empty_report_until_its_range_ends() {
        let mut windows = RateWindows::default();
        let east = parse("east");
        let stats = TrafficStats {
            requests: 7,
            ..TrafficStats::default()
        };

        let report = measured_imports([((parse("demo/a"), None), stats)]);
        let empty = TrafficReport {
            interval_ms: 100,
            ..TrafficReport::default()
        };
        windows.add(&east, &report, UnixMillis(19_000));
        windows.add(&east, &empty, UnixMillis(21_000));

        let sum = |millis| windows.imports(&east, UnixMillis(millis), |_| true);
        assert_eq!(
            sum(79_000),
            Some(TrafficReport {
                interval_ms: 5_100,
                ..report
            })
        );
        assert_eq!((sum(80_000), sum(100_000)), (Some(empty), None));

        windows.expire(UnixMillis(u64::MAX));
        assert!(windows.0.is_empty());
    }
}
