//! Which failovers the running release has prepared, and which are in progress. Pure.

use std::collections::BTreeSet;

use agent_objects::service_labels::preview::Failovers;
use agent_objects::{FAILOVER_ENDPOINTS, SERVICE_NAME_LABEL};
use federation_health::diagnostics::LocalName;
use federation_model::{ClusterId, ServiceId};
use serde_json::Value;

use crate::catalog::CatalogView;

/// The Services that have an EndpointSlice for a failover.
pub(super) fn failover_slices(objects: &[Value]) -> BTreeSet<ServiceId> {
    objects.iter().filter_map(service_of_slice).collect()
}

/// Without the `catalog`, the failovers of other clusters are unknown.
pub(super) fn failovers(
    cluster: &ClusterId,
    objects: &[Value],
    catalog: Option<&CatalogView>,
) -> Failovers {
    let mut failovers = Failovers::default();
    if let Some(catalog) = catalog {
        failovers = Failovers::incoming(&catalog.view, cluster);

        // A Service without a selector fails over, and has no export that would show it.
        let others = catalog.diagnostics.iter().filter(|(id, _)| *id != cluster);
        for (service, name) in others.flat_map(|(_, it)| &it.local_names) {
            if *name == LocalName::OtherClusters {
                failovers.incoming.insert(service.clone());
            }
        }
    }

    let in_use = objects
        .iter()
        .filter(|it| it.pointer("/endpoints/0").is_some());
    failovers.outgoing = in_use.filter_map(service_of_slice).collect();
    failovers
}

fn service_of_slice(object: &Value) -> Option<ServiceId> {
    let labels = object.pointer("/metadata/labels")?;
    labels.get(FAILOVER_ENDPOINTS)?;

    Some(ServiceId {
        namespace: object
            .pointer("/metadata/namespace")?
            .as_str()?
            .parse()
            .ok()?,
        name: labels.get(SERVICE_NAME_LABEL)?.as_str()?.parse().ok()?,
    })
}
