//! What-if scenarios: change a copy of the catalog as if something had happened.

mod cuts;
mod text;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::cuts::Cuts;
pub use self::text::InvalidScenario;
use crate::drain::{DrainScope, Traffic};
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, ServiceId, Zone};
use crate::item::Item;
use crate::link::Percentiles;
use crate::round_trip::RoundTrip;
use crate::view::FederationView;

/// Simultaneous events, as text: `down(west), drained(south), ready(east/demo/echo)=40%,
/// rtt(east,south)=180ms, cut(east,west)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario(Vec<Event>);

/// A simulated event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// No endpoint of the cluster is ready.
    Down(ClusterId),
    /// The cluster, or one of its services or zones, is drained.
    Drained(ClusterId, DrainScope),
    /// This percentage of endpoints is ready: of one service, or of all services that the cluster
    /// exports.
    Ready(ClusterId, Option<ServiceId>, u8),
    /// The round trip between two clusters takes this many milliseconds, in both directions.
    RoundTrip(ClusterId, ClusterId, u32),
    /// The direct link between two clusters is cut, in both directions.
    Cut(ClusterId, ClusterId),
}

/// The failover inputs of each cluster.
pub type FailoverInputsByCluster = BTreeMap<ClusterId, Arc<FailoverInputs>>;

/// The scenario refers to something that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownTarget {
    /// The cluster does not exist.
    #[error("no cluster named {0} has joined")]
    Cluster(ClusterId),
    /// The cluster does not export the service.
    #[error("{0} does not export {1}")]
    Export(ClusterId, ServiceId),
    /// The cluster exports no endpoint in the zone.
    #[error("{0} exports no endpoint in zone {1}")]
    Zone(ClusterId, Zone),
}

impl From<Event> for Scenario {
    fn from(event: Event) -> Self {
        Self(vec![event])
    }
}

impl Scenario {
    pub fn events(&self) -> &[Event] {
        &self.0
    }

    /// Returns a changed copy of the catalog and the inputs.
    pub fn apply(
        &self,
        view: &FederationView,
        inputs: &FailoverInputsByCluster,
    ) -> Result<(FederationView, FailoverInputsByCluster), UnknownTarget> {
        let mut after = view.clone();
        let mut inputs = inputs.clone();

        let known = |id: &ClusterId| {
            view.clusters
                .get(id)
                .ok_or_else(|| UnknownTarget::Cluster(id.clone()))
        };

        let mut cuts = Cuts::default();

        for event in &self.0 {
            match event {
                Event::Down(cluster) => set_ready(&mut after, cluster, None, 0)?,
                Event::Ready(cluster, service, percent) => {
                    set_ready(&mut after, cluster, service.as_ref(), *percent)?;
                }
                Event::Drained(cluster, scope) => {
                    check_scope(view, cluster, scope)?;
                    drain(&mut after, cluster, scope);
                }
                Event::RoundTrip(from, to, millis) => {
                    known(from).and_then(|_| known(to))?;
                    set_round_trip(&mut inputs, from, to, *millis);
                    set_round_trip(&mut inputs, to, from, *millis);
                }
                Event::Cut(from, to) => cuts.add(&known(from)?.id, &known(to)?.id),
            }
        }

        // Cuts come last, because a path through a relay depends on two other links.
        cuts.apply(&after.clusters, &mut inputs);
        Ok((after, inputs))
    }
}

/// Checks that a cluster exists, and that it exports the service or endpoints in the zone.
pub fn check_scope(
    view: &FederationView,
    cluster: &ClusterId,
    scope: &DrainScope,
) -> Result<(), UnknownTarget> {
    let mut exports = view
        .exports
        .values()
        .filter_map(|exporters| exporters.get(cluster));

    match scope {
        _ if !view.clusters.contains_key(cluster) => Err(UnknownTarget::Cluster(cluster.clone())),
        DrainScope::Cluster => Ok(()),
        _ if exports.any(|export| scope.affects(export)) => Ok(()),
        DrainScope::Service(service) => {
            Err(UnknownTarget::Export(cluster.clone(), service.clone()))
        }
        DrainScope::Zone(zone) => Err(UnknownTarget::Zone(cluster.clone(), zone.clone())),
    }
}

/// Changes the catalog as a completed drain does.
pub(super) fn drain(view: &mut FederationView, id: &ClusterId, scope: &DrainScope) {
    let Some(cluster) = view.clusters.get_mut(id) else {
        return;
    };

    // The result shows which clients depend on the exports, so they are no last resort.
    cluster.drains.remove(scope);

    match scope {
        DrainScope::Cluster => cluster.traffic = Traffic::NONE,
        DrainScope::Service(_) => {
            cluster.partial_traffic.insert(scope.clone(), Traffic::NONE);
        }
        DrainScope::Zone(zone) => {
            let exports = view
                .exports
                .values()
                .filter_map(|exporters| exporters.get(id));

            for mut export in
                Vec::from_iter(exports.filter(|export| scope.affects(export)).cloned())
            {
                let localities = Arc::make_mut(&mut export).localities.iter_mut();
                localities
                    .filter(|it| it.zone.as_ref() == Some(zone))
                    .for_each(|it| it.ready = 0);
                view.upsert(Item::Export(export));
            }
        }
    }
}

fn set_round_trip(
    inputs: &mut FailoverInputsByCluster,
    from: &ClusterId,
    to: &ClusterId,
    millis: u32,
) {
    let time = RoundTrip::from(millis.saturating_mul(1_000));
    let cluster_inputs = Arc::make_mut(inputs.entry(from.clone()).or_default());
    let link = cluster_inputs.links.entry(to.clone()).or_default();
    link.round_trip = Some(Percentiles {
        p50: time,
        p90: time,
        p99: time,
    });
}

fn set_ready(
    view: &mut FederationView,
    cluster: &ClusterId,
    service: Option<&ServiceId>,
    percent: u8,
) -> Result<(), UnknownTarget> {
    if !view.clusters.contains_key(cluster) {
        return Err(UnknownTarget::Cluster(cluster.clone()));
    }

    let services = view.exports.iter().filter(|(id, exporters)| {
        service.is_none_or(|service| service == *id) && exporters.contains_key(cluster)
    });
    let services: Vec<ServiceId> = services.map(|(id, _)| id.clone()).collect();
    if let (Some(service), []) = (service, services.as_slice()) {
        return Err(UnknownTarget::Export(cluster.clone(), service.clone()));
    }

    for service in services {
        let Some(exporters) = view.exports.get_mut(&service) else {
            continue;
        };

        if let Some(export) = Arc::make_mut(exporters).get_mut(cluster) {
            for locality in &mut Arc::make_mut(export).localities {
                let ready = u64::from(locality.total) * u64::from(percent) / 100;
                locality.ready = u32::try_from(ready).unwrap_or(u32::MAX);
            }
        }
    }

    Ok(())
}
