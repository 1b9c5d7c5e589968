//! Spill-over and drained zones in an explanation.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use federation_model::capacity::ClientLoads;
use federation_model::failover::RankedExporter;
use federation_model::{Cluster, ClusterId, DrainScope, Export, ServiceId, Traffic};

use super::Explanation;
use crate::catalog::CatalogView;

/// The load of `from` on `service`, which depends on the demand of all clusters. Empty unless an
/// exporter declares a capacity.
pub(super) fn loads(all: &CatalogView, service: &ServiceId, from: &ClusterId) -> ClientLoads {
    let load = all.routing().client_loads(service).remove(from);
    ClientLoads::from_iter(load.map(|load| (service.clone(), load)))
}

/// What to append to the reason for a rank.
pub(super) fn reason(ranked: &RankedExporter) -> &'static str {
    match ranked.share.cmp(&ranked.preferred_share) {
        Ordering::Less => "; at capacity",
        Ordering::Equal => "",
        Ordering::Greater => "; takes spill-over",
    }
}

/// The percentage of its normal traffic that each drained zone of the export receives.
pub(super) fn drained_zones(cluster: Option<&Cluster>, export: &Export) -> BTreeMap<String, u8> {
    let zone = |(scope, traffic): (&DrainScope, &Traffic)| match scope {
        DrainScope::Zone(zone) if scope.affects(export) => Some((zone.to_string(), traffic.get())),
        _ => None,
    };

    cluster
        .into_iter()
        .flat_map(|cluster| &cluster.partial_traffic)
        .filter_map(zone)
        .collect()
}

/// The lines below the table of exporters.
pub(super) fn to_text(explanation: &Explanation) -> String {
    let mut text = String::new();
    if let Some(demand) = explanation.demand_per_second {
        text.push_str(&format!(
            "Demand of the clients in {}: {}\n",
            explanation.from, demand.0
        ));
    }

    for exporter in &explanation.exporters {
        for (zone, percent) in &exporter.drained_zones {
            text.push_str(&format!(
                "Zone {zone} of {} is drained to {percent} %; drained endpoints count as not ready\n",
                exporter.cluster
            ));
        }
    }

    text
}
