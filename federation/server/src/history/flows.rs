//! The data between clusters within the last minute, for the latency page and `isthmus traffic`.

use std::collections::BTreeSet;

use federation_model::link_traffic::Flows;
use federation_model::{ClusterId, UnixMillis};

use super::History;
use crate::health::LiveMeasurements;

/// Combines the counters of the gateways with the calls of the clients. Reports about other
/// clusters than `clusters` are ignored.
pub(crate) fn between(
    clusters: &BTreeSet<&ClusterId>,
    live: &LiveMeasurements,
    history: &History,
    now: UnixMillis,
) -> Flows {
    let mut flows = Flows::default();
    for cluster in clusters {
        for (peer, link) in live
            .of(cluster)
            .iter()
            .flat_map(|measurements| &measurements.links)
        {
            flows.add_link(cluster, peer, link.last_minute);
        }

        let Some(sum) = history.rates().imports(cluster, now, |_| true) else {
            continue;
        };

        for ((_, target), calls) in &sum.imports {
            if let Some(target) = target {
                flows.add_calls(cluster, target, calls, sum.interval_ms);
            }
        }
    }

    flows
        .0
        .retain(|(from, to), _| clusters.contains(from) && clusters.contains(to));
    flows
}
