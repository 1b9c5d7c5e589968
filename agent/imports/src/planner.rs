//! [`plan`](super::plan()) for successive inputs: only the services whose inputs have changed are
//! planned again.

mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::{ActiveExports, CompletedDrain, Trust};
use agent_exports::local::{ExportRole, LocalExports, LocalView};
use agent_ir::Clusterset;
use agent_ir::memo::{self, Derived, Memo};
use federation_model::capacity::ClientLoads;
use federation_model::{
    Cluster, ClusterId, DrainScope, Exporters, FederationView, ServiceId, SharedMap, Vip,
};

use self::tables::Tables;
use super::context::PlanContext;
use super::service::{ServiceInputs, pod_services};
use super::service_plan::ServicePlan;
use super::{FailoverContext, PlanConfig, bundles, cluster_domains, drains, localities, paths};
use crate::DesiredState;
use crate::pod_access::ServiceAccess;

type Catalog = SharedMap<ServiceId, Arc<Exporters>>;

/// Computes successive plans. Each equals the result of [`plan`](super::plan()) with the same
/// arguments.
#[derive(Debug, Default)]
pub struct ImportPlanner {
    context: Option<PlanContext>,
    inputs: LastInputs,
    tables: Tables,
    trust: Option<Arc<Trust>>,
    drained: Memo<(Option<Cluster>, LocalExports), Drained>,
}

/// The fields of [`Clusterset`] with these names.
#[derive(Debug, PartialEq)]
struct Drained {
    drains: BTreeMap<DrainScope, CompletedDrain>,
    withheld_endpoints: BTreeSet<IpAddr>,
    active_exports: BTreeSet<ServiceId>,
}

/// The inputs of the last plan that have an entry for each service.
#[derive(Debug, Default)]
struct LastInputs {
    catalog: Catalog,
    vips: SharedMap<ServiceId, Vip>,
    own: LocalExports,
    access: SharedMap<ServiceId, ServiceAccess>,
    loads: Arc<ClientLoads>,
    /// The export of a single pod, and its headless service.
    pods: Derived<Catalog, (ServiceId, ServiceId)>,
    /// The services that each cluster exports.
    by_cluster: Derived<Catalog, (ClusterId, ServiceId)>,
}

impl ImportPlanner {
    /// Computes the desired state.
    pub fn plan(
        &mut self,
        view: &FederationView,
        local: &LocalView,
        config: &PlanConfig,
        failover: &FailoverContext,
    ) -> DesiredState {
        let context = PlanContext::new(view, config, failover);
        let (gateways, paths) =
            paths::for_gateways(view, &config.cluster, &context.addresses, &config.paths);

        let mut stale = self.inputs.update(view, local, config, &context.loads);
        stale.extend(self.tables.due(failover.now).cloned());
        match self
            .context
            .as_ref()
            .and_then(|last| context.changed_clusters(last))
        {
            Some(clusters) => stale.extend(self.inputs.exported_by(&clusters).cloned()),
            None => stale.extend(view.exports.keys().cloned()),
        }

        for id in &stale {
            let inputs = ServiceInputs::new(id, view, local, &config.pod_access);
            let plan = inputs.map(|inputs| ServicePlan::new(id, &inputs, &context, failover.now));
            self.tables.set(id, plan.unwrap_or_default());
        }
        self.context = Some(context);

        let own = view.clusters.get(&config.cluster);
        let drained = self
            .drained
            .get((own.cloned(), local.exports.clone()), |_| Drained {
                drains: own
                    .map(|own| drains::completed(own, local))
                    .unwrap_or_default(),
                withheld_endpoints: drains::withheld_endpoints(own, local),
                active_exports: drains::with_role(local, ExportRole::Active)
                    .cloned()
                    .collect(),
            });

        let clusterset = Clusterset {
            trust: self.trust(view, config),
            gateways,
            paths,
            localities: localities(view).into(),
            exports: self.tables.exports.clone(),
            udp_exports: self.tables.udp_exports.clone(),
            imports: self.tables.imports.clone(),
            udp_imports: self.tables.udp_imports.clone(),
            listen_ports: config.listen_ports.clone().unwrap_or_default(),
            gateway_zones: config.pod_access.gateway_zones.clone().unwrap_or_default(),
            drains: drained.drains.clone(),
            withheld_endpoints: drained.withheld_endpoints.clone(),
            active_exports: ActiveExports {
                services: drained.active_exports.clone(),
                awaits_peers: failover.awaits_peers,
            },
            clients: config.pod_access.clients(),
        };

        DesiredState {
            dns: self.tables.dns(config.namespaces.as_ref()),
            clusterset,
            direct: self.tables.direct.clone(),
            remote: self.tables.remote.clone(),
            capacities: self.tables.capacities.clone(),
            next_change_at: self.tables.next_change_at(),
        }
    }

    fn trust(&mut self, view: &FederationView, config: &PlanConfig) -> Arc<Trust> {
        let cluster_domains = cluster_domains(view, config);
        let trust = Trust {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            bundles: bundles(view, config, &cluster_domains),
            cluster_domains,
        };
        Arc::clone(self.trust.insert(memo::reuse(self.trust.as_ref(), trust)))
    }
}

impl LastInputs {
    /// Returns the services whose entries have changed.
    fn update(
        &mut self,
        view: &FederationView,
        local: &LocalView,
        config: &PlanConfig,
        loads: &Arc<ClientLoads>,
    ) -> BTreeSet<ServiceId> {
        let pods = self.pods.update(&view.exports, |id, exporters| {
            Vec::from_iter(pod_services(id, exporters).map(|pod| ((pod, id.clone()), ())))
        });
        self.by_cluster.update(&view.exports, |id, exporters| {
            Vec::from_iter(exporters.keys().map(|it| ((it.clone(), id.clone()), ())))
        });

        let mut stale = BTreeSet::new();
        for id in [
            advance(&mut self.vips, &view.vips),
            advance(&mut self.access, &config.pod_access.services),
        ]
        .concat()
        {
            let headless = pods.group(|(pod, _)| pod.cmp(&id));
            stale.extend(headless.map(|((_, service), ())| service.clone()));
            stale.insert(id);
        }

        stale.extend(advance(&mut self.catalog, &view.exports));
        stale.extend(advance(&mut self.own, &local.exports));
        let old_loads = replace(&mut self.loads, Arc::clone(loads));
        stale.extend(changed_loads(old_loads.as_ref(), loads));
        stale
    }

    fn exported_by<'a>(
        &'a self,
        clusters: &'a BTreeSet<ClusterId>,
    ) -> impl Iterator<Item = &'a ServiceId> {
        let table = self.by_cluster.table();
        let exports = clusters
            .iter()
            .flat_map(|id| table.group(move |(cluster, _)| cluster.cmp(id)));
        exports.map(|((_, service), ())| service)
    }
}

/// Replaces `last`, and returns the changed keys.
fn advance<V: PartialEq>(
    last: &mut SharedMap<ServiceId, V>,
    next: &SharedMap<ServiceId, V>,
) -> Vec<ServiceId> {
    next.changed_keys(&replace(last, next.clone()))
        .cloned()
        .collect()
}

fn changed_loads<V: PartialEq>(
    old: &BTreeMap<ServiceId, V>,
    new: &BTreeMap<ServiceId, V>,
) -> Vec<ServiceId> {
    let services = old.keys().chain(new.keys());
    services
        .filter(|id| old.get(id) != new.get(id))
        .cloned()
        .collect()
}
