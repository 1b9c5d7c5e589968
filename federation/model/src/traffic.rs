//! Traffic statistics. One [`TrafficReport`] carries them from a proxy to its agent, to the
//! servers, and to the CLI.
//!
//! A report has two indexes with separate limits: by imported service for health, and by workload
//! for the service graph. So a cluster with too many workloads for the graph still reports all
//! failures of its imports.

pub mod failure;
mod latencies;
mod rates;
mod stats;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use self::latencies::Latencies;
pub use self::rates::{Figures, Rates, whole_per_minute};
pub use self::stats::TrafficStats;
use crate::edge::Edge;
use crate::ids::{ClusterId, ServiceId};

/// Maximum number of [`ImportKey`]s in a report.
pub const MAX_IMPORTS: usize = 20_000;
/// Maximum number of edges in a report.
pub const MAX_EDGES: usize = 2_000;

/// An imported service, and the cluster that served it. There is no cluster if none was reachable,
/// or if the proxy does not know it.
pub type ImportKey = (ServiceId, Option<ClusterId>);

/// Traffic by edge. The windows of a server share the keys.
pub type Edges = BTreeMap<Arc<Edge>, TrafficStats>;

/// Where a request or connection is counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrafficKey {
    /// `None` unless a local client uses an imported service.
    pub import: Option<ImportKey>,
    /// `None` if another proxy reports the edge.
    pub edge: Option<Arc<Edge>>,
}

/// The traffic of a proxy or a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficReport {
    /// The time that it covers. Zero in the report of a proxy, because the agent measures the time.
    pub interval_ms: u32,
    /// The traffic of local clients to imported services.
    pub imports: BTreeMap<ImportKey, TrafficStats>,
    /// The traffic between workloads.
    pub edges: Edges,
    /// Whether a limit dropped some edges.
    pub is_truncated: bool,
}

impl TrafficReport {
    /// Whether it has no traffic.
    pub fn is_empty(&self) -> bool {
        self.imports.is_empty() && self.edges.is_empty()
    }

    /// Counts traffic in both indexes.
    pub fn record(&mut self, key: &TrafficKey, stats: &TrafficStats) {
        if let Some(import) = &key.import {
            add_bounded(&mut self.imports, import, stats, MAX_IMPORTS);
        }
        if let Some(edge) = &key.edge {
            self.is_truncated |= !add_bounded(&mut self.edges, edge, stats, MAX_EDGES);
        }
    }

    /// Adds the traffic of another report. The interval does not change.
    pub fn add(&mut self, other: &Self) {
        self.add_imports(other, |_| true);
        self.add_edges(other, MAX_EDGES);
    }

    /// Adds only the selected imports of another report.
    pub fn add_imports(&mut self, other: &Self, select: impl Fn(&ImportKey) -> bool) {
        for (import, stats) in other.imports.iter().filter(|(import, _)| select(import)) {
            add_bounded(&mut self.imports, import, stats, MAX_IMPORTS);
        }
    }

    /// Adds only the edges of another report, and keeps at most `max_edges`.
    pub fn add_edges(&mut self, other: &Self, max_edges: usize) {
        self.is_truncated |= other.is_truncated;
        for (edge, stats) in &other.edges {
            self.is_truncated |= !add_bounded(&mut self.edges, edge, stats, max_edges);
        }
    }

    /// The report with only the traffic of clients.
    #[must_use]
    pub fn without_trials(&self) -> Cow<'_, Self> {
        if self.imports.values().all(|stats| stats.trials == 0) {
            return Cow::Borrowed(self);
        }

        let mut report = self.clone();
        report
            .imports
            .values_mut()
            .for_each(TrafficStats::remove_trials);
        Cow::Owned(report)
    }

    /// The traffic to each imported service, in all clusters together.
    pub fn by_service(&self) -> BTreeMap<&ServiceId, TrafficStats> {
        let mut services: BTreeMap<&ServiceId, TrafficStats> = BTreeMap::new();
        for ((service, _), stats) in &self.imports {
            services.entry(service).or_default().add(stats);
        }
        services
    }
}

/// Returns `false` if the key is new and the index is full.
fn add_bounded<K: Ord + Clone>(
    index: &mut BTreeMap<K, TrafficStats>,
    key: &K,
    stats: &TrafficStats,
    max_keys: usize,
) -> bool {
    if let Some(sum) = index.get_mut(key) {
        sum.add(stats);
    } else if index.len() < max_keys {
        index.insert(key.clone(), stats.clone());
    } else {
        return false;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{edge, parse};

    #[test]
    fn report_with_too_many_edges_counts_all_imports_and_its_known_edges() {
        let mut report = TrafficReport::default();
        let import = (parse("demo/a"), None);

        for host in (0..=MAX_EDGES).chain([0]) {
            let edge = edge("demo/client", &host.to_string(), "");
            let key = TrafficKey {
                import: Some(import.clone()),
                edge: Some(edge.into()),
            };

            report.record(
                &key,
                &TrafficStats {
                    requests: 1,
                    ..TrafficStats::default()
                },
            );
        }

        assert_eq!((report.edges.len(), report.is_truncated), (MAX_EDGES, true));
        assert_eq!(report.edges[&edge("demo/client", "0", "")].requests, 2);
        assert_eq!(report.imports[&import].requests as usize, MAX_EDGES + 2);
    }
}
