//! The routing of all client clusters together, and the load that it puts on the exporters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::scenario::{FailoverInputsByCluster, Scenario, UnknownTarget};
use super::spill::{Client, Limit, allocate};
use super::{Caller, RankReason, RankedExporter, TOTAL_SHARE};
use crate::capacity::{ClientLoad, ClientLoads, Demand, NO_LOADS, Rate, Utilization};
use crate::export::{Export, ExportKind};
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, ServiceId, UnixMillis};
use crate::import::Import;
use crate::view::FederationView;

static NO_INPUTS: FailoverInputs = FailoverInputs {
    links: BTreeMap::new(),
    policies: BTreeMap::new(),
    subsets: BTreeSet::new(),
};

/// Everything that the routing of a clusterset depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// The catalog, with the exports to all clusters.
    pub view: FederationView,
    /// The links and policies of each cluster.
    pub inputs: FailoverInputsByCluster,
    /// The measured calls.
    pub demand: Demand,
    /// The present time.
    pub now: UnixMillis,
}

/// The load of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceLoad {
    /// The load of each exporter.
    pub exporters: BTreeMap<ClusterId, ExporterLoad>,
    /// The calls of clients that have no exporter.
    pub unserved: Rate,
}

/// The load of one exporter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExporterLoad {
    /// The calls that it gets.
    pub calls: Rate,
    /// What its ready endpoints can take, if it declares that.
    pub capacity: Option<Rate>,
}

impl ExporterLoad {
    /// `None` without a capacity or without ready endpoints.
    pub fn utilization(&self) -> Option<Utilization> {
        self.capacity
            .filter(|capacity| *capacity > Rate::ZERO)
            .map(|it| Utilization::of(self.calls, it))
    }

    /// Whether it gets more than its capacity.
    pub fn is_overloaded(&self) -> bool {
        self.utilization()
            .is_some_and(|utilization| utilization.percent() > Utilization::FULL.percent())
    }
}

impl ServiceLoad {
    /// Whether all calls have an exporter, and no exporter is overloaded.
    pub fn fits(&self) -> bool {
        self.unserved == Rate::ZERO && !self.exporters.values().any(ExporterLoad::is_overloaded)
    }
}

/// The input of the allocation for one service. Offers and limits refer to exporters by index.
struct SpillInputs<'a> {
    /// Sorted.
    exporters: Vec<&'a ClusterId>,
    limits: Vec<Option<Limit>>,
    client_ids: Vec<&'a ClusterId>,
    clients: Vec<Client>,
}

impl SpillInputs<'_> {
    fn client_loads(&self) -> BTreeMap<ClusterId, ClientLoad> {
        let accepted = allocate(&self.clients, &self.limits);
        let totals: Vec<u64> = (0..self.exporters.len())
            .map(|index| accepted.iter().filter_map(|all| all.get(index)).sum())
            .collect();

        let mut loads = BTreeMap::new();
        for ((id, client), accepted) in self.client_ids.iter().zip(&self.clients).zip(&accepted) {
            let room = client
                .offers
                .iter()
                .filter_map(|(index, _)| self.usable_share(*index, accepted, &totals))
                .collect();
            let demand = client.demand;
            loads.insert((*id).clone(), ClientLoad { demand, room });
        }
        loads
    }

    /// How much of the exporter at `index` a client may use: what it has got, and what is still
    /// free. `None` if other clients do not restrict it.
    fn usable_share(
        &self,
        index: usize,
        accepted: &[u64],
        totals: &[u64],
    ) -> Option<(ClusterId, Utilization)> {
        let capacity = self.limits.get(index)?.as_ref()?.capacity;
        let target = Utilization::TARGET.apply(capacity).millis();
        let free = target.saturating_sub(*totals.get(index)?);
        let usable = accepted.get(index)? + free;
        if usable == target {
            return None;
        }

        let exporter = *self.exporters.get(index)?;
        let share = Utilization::of(Rate::from_millis(usable), capacity);
        Some((exporter.clone(), share))
    }
}

impl Routing {
    /// The routing in a scenario. The demand stays the same, also that of a cluster that is down.
    pub fn after(&self, scenario: &Scenario) -> Result<Self, UnknownTarget> {
        let (view, inputs) = scenario.apply(&self.view, &self.inputs)?;
        Ok(Self {
            view,
            inputs,
            demand: self.demand.clone(),
            now: self.now,
        })
    }

    /// One cluster as a client.
    pub fn caller<'a>(&'a self, cluster: &'a ClusterId, loads: &'a ClientLoads) -> Caller<'a> {
        let inputs = self.inputs.get(cluster).map_or(&NO_INPUTS, AsRef::as_ref);
        Caller {
            cluster,
            clusters: &self.view.clusters,
            inputs,
            loads,
            now: self.now,
        }
    }

    /// What each cluster that sees `service` needs to spill over. Empty unless an exporter declares
    /// a capacity.
    pub fn client_loads(&self, service: &ServiceId) -> BTreeMap<ClusterId, ClientLoad> {
        if self
            .exports(service)
            .all(|export| export.capacity.is_none())
        {
            return BTreeMap::new();
        }

        self.spill_inputs(service).client_loads()
    }

    fn spill_inputs(&self, service: &ServiceId) -> SpillInputs<'_> {
        let exporters: Vec<&ClusterId> = self
            .exports(service)
            .map(|export| &export.cluster)
            .collect();
        let mut limits = vec![None; exporters.len()];
        let mut client_ids = Vec::new();
        let mut clients = Vec::new();

        for id in self.view.clusters.keys() {
            let Some(import) = self.import(service, id) else {
                continue;
            };
            let Some(port) = import.ports.first() else {
                continue;
            };

            let evaluation =
                self.caller(id, &NO_LOADS)
                    .evaluate(service, self.exports(service), port);

            let mut offers = Vec::new();
            for ((_, candidate), offer) in evaluation.candidates.iter().zip(evaluation.offers) {
                let Ok(index) = exporters.binary_search(&&candidate.export.cluster) else {
                    continue;
                };

                if let Some(limit) = limits.get_mut(index) {
                    *limit = candidate.capacity().map(|capacity| Limit {
                        capacity,
                        room: Utilization::TARGET,
                    });
                }

                offers.push((index, offer));
            }

            client_ids.push(id);
            clients.push(Client {
                demand: self.demand_of(service, id),
                offers,
                rules: evaluation.rules,
            });
        }

        SpillInputs {
            exporters,
            limits,
            client_ids,
            clients,
        }
    }

    /// The exporters that answer the calls of each cluster to the first port of `service`. Clusters
    /// for which it is headless or invisible are left out.
    pub fn routes(&self, service: &ServiceId) -> BTreeMap<ClusterId, Vec<RankedExporter>> {
        let mut loads = self.client_loads(service);
        let route = |id: &ClusterId| {
            let import = self
                .import(service, id)
                .filter(|import| import.kind != ExportKind::Headless)?;

            let loads =
                ClientLoads::from_iter(loads.remove(id).map(|load| (service.clone(), load)));
            let ranking = self.caller(id, &loads).rank_port(
                service,
                self.exports(service),
                import.ports.first()?,
            );

            // An unreachable exporter has a share as the last resort, but these calls fail.
            let answers = |it: &RankedExporter| {
                it.share > 0 && !matches!(it.reason, RankReason::Unreachable { .. })
            };

            Some((
                id.clone(),
                ranking.exporters.into_iter().filter(answers).collect(),
            ))
        };

        self.view.clusters.keys().filter_map(route).collect()
    }

    /// The load that the demand puts on the exporters of `service`.
    pub fn load(&self, service: &ServiceId) -> ServiceLoad {
        let idle = |export: &Export| ExporterLoad {
            calls: Rate::ZERO,
            capacity: export.total_capacity(),
        };

        let mut exporters: BTreeMap<_, _> = self
            .exports(service)
            .map(|it| (it.cluster.clone(), idle(it)))
            .collect();
        let routes = self.routes(service);
        let mut unserved = Rate::ZERO;

        for (client, demand) in self.demand.get(service).into_iter().flatten() {
            let route = routes.get(client).map(Vec::as_slice).unwrap_or_default();
            if route.is_empty() {
                unserved = [unserved, *demand].into_iter().sum();
            }

            for exporter in route {
                let load = exporters.entry(exporter.cluster.clone()).or_default();
                load.calls = [load.calls, demand.scale(exporter.share, TOTAL_SHARE)]
                    .into_iter()
                    .sum();
            }
        }

        ServiceLoad {
            exporters,
            unserved,
        }
    }

    /// The load of `service` after `exporter` has lost all its endpoints.
    pub fn load_without(&self, service: &ServiceId, exporter: &ClusterId) -> ServiceLoad {
        let demand = self
            .demand
            .get_key_value(service)
            .map(|(id, demand)| (id.clone(), demand.clone()));

        let mut view = self.view.clone();
        if let Some(exporters) = view.exports.get_mut(service) {
            Arc::make_mut(exporters).remove(exporter);
        }

        Self {
            view,
            inputs: self.inputs.clone(),
            demand: Demand::from_iter(demand),
            now: self.now,
        }
        .load(service)
    }

    /// The calls of the clients in `client` to `service`.
    pub fn demand_of(&self, service: &ServiceId, client: &ClusterId) -> Rate {
        self.demand
            .get(service)
            .and_then(|clients| clients.get(client))
            .copied()
            .unwrap_or_default()
    }

    /// All exports of `service`, sorted by cluster.
    pub(super) fn exports(&self, service: &ServiceId) -> impl Iterator<Item = &Export> + use<'_> {
        self.view
            .exports
            .get(service)
            .into_iter()
            .flat_map(|exporters| exporters.values().map(AsRef::as_ref))
    }

    /// The exports that `client` may use, merged. Its ports name only these exporters.
    pub(super) fn import(&self, service: &ServiceId, client: &ClusterId) -> Option<Import> {
        Import::merge(
            self.exports(service)
                .filter(|export| export.visible_to(client)),
        )
    }
}
