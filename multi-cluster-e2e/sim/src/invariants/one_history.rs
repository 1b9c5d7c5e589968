//! No agent mixes two histories of the catalog, and none loses an export or a VIP when the servers
//! lose data. It replaces the other properties, which assume one log.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::{ClusterId, FederationView, ServiceId};

use super::{Property, Violation};
use crate::agent::version;
use crate::disaster::Disaster;
use crate::simulation::Simulation;

/// The point at which the servers have left the history of the agents.
#[derive(Debug)]
pub struct Fork {
    disaster: Disaster,
    /// The last view of each agent in the old history. No export changes afterwards.
    views: BTreeMap<String, Arc<FederationView>>,
}

/// Call it while all servers are down.
pub fn fork(simulation: &Simulation, disaster: Disaster) {
    simulation.oracle.note(format!("disaster: {disaster:?}"));
    let views = simulation.views();

    simulation.oracle.history().fork = Some(Fork { disaster, views });
}

/// Checks a view that `agent` has received after the fork.
pub fn view(fork: &Fork, agent: &str, view: &FederationView) -> Result<(), Violation> {
    let Some(before) = fork.views.get(agent) else {
        return Ok(());
    };
    let violation = |what: String| {
        Err(Violation::of(
            Property::OneHistory,
            format!("{agent} {what}"),
        ))
    };

    let is_same_incarnation = view.incarnation == before.incarnation;
    if is_same_incarnation && view.timeline != before.timeline {
        return violation(format!(
            "continues revision {} in another history",
            before.revision
        ));
    }
    if !is_same_incarnation && fork.disaster == Disaster::DataLost {
        return violation("follows servers that have lost their data".to_owned());
    }

    if versions(view) != versions(before) {
        return violation(format!(
            "sees {:?} instead of {:?}",
            versions(view),
            versions(before)
        ));
    }
    match before
        .exports
        .keys()
        .find(|service| view.vips.get(*service) != before.vips.get(*service))
    {
        Some(service) => violation(format!("sees another VIP for {service}")),
        None => Ok(()),
    }
}

fn versions(view: &FederationView) -> Vec<(&ServiceId, &ClusterId, u64)> {
    view.all_exports()
        .map(|it| (&it.service, &it.cluster, version(it)))
        .collect()
}
