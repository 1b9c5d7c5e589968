//! The routing of the clusterset, from the catalog and the current measurements.

use std::collections::BTreeMap;

use federation_model::capacity::Demand;
use federation_model::failover::Routing;
use federation_model::{ClusterId, Rate, ServiceId, State, UnixMillis};

use super::LiveMeasurements;

impl LiveMeasurements {
    /// The calls of each cluster to one service, or to all: as its agent uses them for spill-over,
    /// or else as its proxies counted them.
    pub(crate) fn demand(
        &self,
        state: &State,
        service: Option<&ServiceId>,
        now: UnixMillis,
    ) -> Demand {
        collect_demand(state, |client| {
            let mut rates = self.history().demand().rates(client, service, now);
            let mut reported = self.reported_demand(client);
            reported.retain(|id, _| service.is_none_or(|service| service == id));
            rates.append(&mut reported);
            rates
        })
    }

    /// Only the demand that the agents use for spill-over.
    pub(super) fn spill_over_demand(&self, state: &State) -> Demand {
        collect_demand(state, |client| self.reported_demand(client))
    }

    /// The routing of `services`.
    pub(crate) fn routing<'a>(
        &self,
        state: &State,
        services: impl IntoIterator<Item = &'a ServiceId>,
        demand: Demand,
        now: UnixMillis,
    ) -> Routing {
        let inputs = state
            .clusters()
            .map(|cluster| (cluster.id.clone(), self.inputs(state, &cluster.id)));

        Routing {
            view: state.view_of(services),
            inputs: inputs.collect(),
            demand,
            now,
        }
    }
}

/// Leaves out the services that a cluster may not import, so that its reports cannot take their
/// room.
fn collect_demand(
    state: &State,
    rates_of: impl Fn(&ClusterId) -> BTreeMap<ServiceId, Rate>,
) -> Demand {
    let mut demand = Demand::new();
    for client in state.clusters().map(|cluster| &cluster.id) {
        for (service, rate) in rates_of(client) {
            if state
                .exports_of(&service)
                .any(|export| export.visible_to(client))
            {
                demand
                    .entry(service)
                    .or_default()
                    .insert(client.clone(), rate);
            }
        }
    }

    demand
}
