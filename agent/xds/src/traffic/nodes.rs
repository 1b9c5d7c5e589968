//! Limits the statistics of a node proxy or a virtual machine to its own workloads, so that it
//! cannot invent the traffic of others.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use agent_ir::{Ir, Workload};
use federation_model::edge::WorkloadId;
use federation_model::traffic::TrafficReport;

use crate::envoy_stats::imports::is_known;

/// Keeps the edges in which a workload of `proxy` is one end. As from an Envoy, it keeps the
/// traffic to existing imports.
pub(super) fn retain_own(report: &mut TrafficReport, ir: &Ir, proxy: &str) {
    let Some(node) = ir.nodes.get(proxy) else {
        *report = TrafficReport::default();
        return;
    };

    let id = |pod: &Workload| {
        WorkloadId::new(
            Some(ir.trust().cluster.clone()),
            pod.namespace.as_str(),
            &pod.info.name,
        )
    };
    let running: BTreeSet<_> = node.pods.values().map(|pod| id(pod)).collect();

    // The last report about the pod of a Job arrives after its end.
    let ended = LazyCell::new(|| {
        let on_node = ir
            .workloads
            .iter()
            .filter(|pod| !pod.topology.is_empty() && pod.topology == node.topology);
        on_node.map(|pod| id(pod)).collect::<BTreeSet<_>>()
    });

    report.edges.retain(|edge, _| {
        let has_end = |own: &BTreeSet<WorkloadId>| {
            own.contains(&edge.source) || own.contains(&edge.destination)
        };
        has_end(&running) || has_end(&ended)
    });

    report
        .imports
        .retain(|import, _| is_known(&ir.clusterset, import));
}
