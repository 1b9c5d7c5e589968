//! Load against capacity, and the losses of a cluster that the other clusters could not absorb.
//!
//! The load is the measured demand of the client clusters, divided by the planned routing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use federation_model::capacity::Utilization;
use federation_model::failover::Routing;
use federation_model::failover::routing::{ExporterLoad, ServiceLoad};
use federation_model::{ClusterId, Export, ExportKind, Rate, ServiceId};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// Limits the simulations of one view. One simulation of a service evaluates each pair of a client
/// cluster and an exporter.
pub(super) const MAX_PAIRS: usize = 200_000;

/// The load of a service that declares a capacity.
#[derive(Debug, Serialize)]
pub(super) struct Capacity {
    /// The utilization at which spill-over begins, in percent. Absent if session affinity prevents
    /// it.
    spill_over_at: Option<u32>,
    load: Load,
    /// The load after the loss of each exporter. The busiest exporters are simulated first.
    without: BTreeMap<ClusterId, Load>,
}

/// The load of the exporters of one service. All rates are calls per second.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Load {
    /// Whether all calls have an exporter, and no exporter is overloaded.
    pub(super) fits: bool,
    /// The calls of clients without an exporter.
    unserved: f64,
    exporters: Vec<ExporterRow>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct ExporterRow {
    cluster: ClusterId,
    calls: f64,
    /// Absent if the exporter declares none.
    capacity: Option<f64>,
    /// In percent. Absent without a capacity or without ready endpoints.
    utilization: Option<u32>,
    overloaded: bool,
}

/// A service whose load the other exporters could not take.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Shortage {
    pub(super) service: String,
    load: Load,
}

/// The result of simulating the loss of each exporter, for the services that have a capacity and
/// calls.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(super) coverage: Coverage,
    /// By lost cluster; the service with the highest utilization first.
    pub(super) shortages: BTreeMap<ClusterId, Vec<Shortage>>,
}

/// How many services a simulation covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Coverage {
    pub(super) services: usize,
    /// Less than `services` if the simulation has reached its limit.
    pub(super) simulated: usize,
}

impl From<ServiceLoad> for Load {
    fn from(load: ServiceLoad) -> Self {
        let row = |(cluster, load): (ClusterId, ExporterLoad)| ExporterRow {
            cluster,
            calls: load.calls.as_f64(),
            capacity: load.capacity.map(Rate::as_f64),
            utilization: load.utilization().map(Utilization::percent),
            overloaded: load.is_overloaded(),
        };

        let fits = load.fits();
        let unserved = load.unserved.as_f64();

        Self {
            fits,
            unserved,
            exporters: load.exporters.into_iter().map(row).collect(),
        }
    }
}

impl Losses {
    pub(crate) fn of(snapshot: &DashboardSnapshot) -> Self {
        if !declares_capacity(snapshot.state.exports()) {
            return Self::default();
        }
        Self::simulate(snapshot.measured_routing(), MAX_PAIRS)
    }

    fn simulate(routing: &Routing, max_pairs: usize) -> Self {
        let has_load = |service: &&ServiceId| {
            declares_capacity(exports(routing, service))
                && total_demand(routing, service) > Rate::ZERO
        };

        let services: Vec<&ServiceId> = routing.demand.keys().filter(has_load).collect();
        let simulated = select_busiest(routing, services.clone(), max_pairs, |exporters| exporters);
        let coverage = Coverage {
            services: services.len(),
            simulated: simulated.len(),
        };
        let mut shortages: BTreeMap<ClusterId, Vec<Shortage>> = BTreeMap::new();

        for export in simulated
            .into_iter()
            .flat_map(|service| exports(routing, service))
        {
            let load = routing.load_without(&export.service, &export.cluster);
            if !load.fits() {
                let shortage = Shortage {
                    service: export.service.to_string(),
                    load: load.into(),
                };
                shortages
                    .entry(export.cluster.clone())
                    .or_default()
                    .push(shortage);
            }
        }

        Self {
            coverage,
            shortages,
        }
    }
}

/// The load of `service`; `None` unless it declares a capacity.
pub(super) fn capacity(snapshot: &DashboardSnapshot, service: &ServiceId) -> Option<Capacity> {
    if !declares_capacity(snapshot.state.exports_of(service)) {
        return None;
    }

    let routing = snapshot.measured_routing();
    let load = routing.load(service);
    let mut busiest = Vec::from_iter(&load.exporters);
    busiest.sort_by_key(|(_, load)| Reverse(load.calls));
    busiest.truncate(MAX_PAIRS / count_pairs(routing, service).max(1));

    let without = |(id, _): (&ClusterId, _)| (id.clone(), routing.load_without(service, id).into());
    let is_sticky = federation_model::failover::is_sticky(exports(routing, service));
    Some(Capacity {
        spill_over_at: (!is_sticky).then(|| Utilization::TARGET.percent()),
        without: busiest.into_iter().map(without).collect(),
        load: load.into(),
    })
}

/// The clients of a headless service choose their endpoints, so its capacity has no effect.
pub(crate) fn declares_capacity<'a>(exports: impl IntoIterator<Item = &'a Export>) -> bool {
    exports
        .into_iter()
        .any(|export| export.capacity.is_some() && export.kind != ExportKind::Headless)
}

/// The services that can be simulated within `max_pairs`: by utilization, and then by calls, in
/// descending order.
///
/// `simulations` returns how often a service with this many exporters is simulated.
pub(super) fn select_busiest<'a>(
    routing: &Routing,
    mut services: Vec<&'a ServiceId>,
    mut max_pairs: usize,
    simulations: impl Fn(usize) -> usize,
) -> Vec<&'a ServiceId> {
    services.sort_by_cached_key(|service| {
        let calls = total_demand(routing, service);
        let capacity = exports(routing, service)
            .filter_map(Export::total_capacity)
            .sum();

        Reverse((
            ExporterLoad {
                calls,
                capacity: Some(capacity),
            }
            .utilization(),
            calls,
        ))
    });

    services.retain(|service| {
        let pairs = count_pairs(routing, service) * simulations(exports(routing, service).count());
        let Some(remaining) = max_pairs.checked_sub(pairs) else {
            return false;
        };
        max_pairs = remaining;
        true
    });
    services
}

pub(super) fn exports<'a>(
    routing: &'a Routing,
    service: &ServiceId,
) -> impl Iterator<Item = &'a Export> + use<'a> {
    routing
        .view
        .exports
        .get(service)
        .into_iter()
        .flat_map(|exporters| exporters.values().map(AsRef::as_ref))
}

pub(super) fn total_demand(routing: &Routing, service: &ServiceId) -> Rate {
    routing
        .demand
        .get(service)
        .into_iter()
        .flat_map(|clients| clients.values().copied())
        .sum()
}

fn count_pairs(routing: &Routing, service: &ServiceId) -> usize {
    routing.view.clusters.len() * exports(routing, service).count()
}

#[cfg(test)]
mod tests;
