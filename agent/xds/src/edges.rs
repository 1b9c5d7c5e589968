//! Collects the edges of the service graph that the gateways and Envoys of the cluster report.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use federation_model::edge::{Edges, MAX_EDGES, WorkloadId};

/// The edges since they were last taken.
#[derive(Debug, Default)]
pub struct EdgeCollector(Mutex<Collected>);

#[derive(Debug, Default)]
struct Collected {
    by_reporter: BTreeMap<WorkloadId, Edges>,
    has_more: bool,
}

impl EdgeCollector {
    /// Adds the edges of an east-west gateway or another replica, which may have dropped some.
    pub fn add(&self, edges: Edges, has_more: bool) {
        self.add_from(WorkloadId::default(), edges, has_more);
    }

    pub(crate) fn add_from(&self, reporter: WorkloadId, edges: Edges, mut has_more: bool) {
        let mut collected = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = collected.by_reporter.entry(reporter).or_default();
        has_more |= add_bounded(known, edges);
        collected.has_more |= has_more;
    }

    /// Removes all edges. Returns at most [`MAX_EDGES`], and whether there were more. Reporters with few edges come first, so that a
    /// pod that invents peers does not displace them.
    pub fn take(&self) -> (Edges, bool) {
        let Collected { by_reporter, mut has_more } =
            std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let mut reports: Vec<Edges> = by_reporter.into_values().collect();
        reports.sort_by_key(Edges::len);
        let mut all = Edges::new();
        for edges in reports {
            has_more |= add_bounded(&mut all, edges);
        }
        (all, has_more)
    }
}

/// Returns whether it dropped an edge.
fn add_bounded(sum: &mut Edges, edges: Edges) -> bool {
    let mut has_more = false;
    for (edge, stats) in edges {
        if sum.len() < MAX_EDGES || sum.contains_key(&edge) {
            sum.entry(edge).or_default().add(&stats);
        } else {
            has_more = true;
        }
    }
    has_more
}

#[cfg(test)]
mod tests {
    use federation_model::calls::CallStats;
    use federation_model::testing::edge;

    use super::*;

    #[test]
    fn reporter_with_too_many_edges_displaces_no_other() {
        let collector = EdgeCollector::default();
        for (client, hosts) in [("demo/a", MAX_EDGES + 1), ("demo/b", 1)] {
            let edges =
                (0..hosts).map(|host| (edge(client, &host.to_string(), "").into(), CallStats::default()));
            collector.add_from(edge(client, "", "").source, edges.collect(), false);
        }
        let (edges, has_more) = collector.take();
        assert_eq!((edges.len(), has_more), (MAX_EDGES, true));
        assert!(edges.contains_key(&edge("demo/b", "0", "")));
        assert_eq!(collector.take(), (Edges::new(), false));
    }
}
