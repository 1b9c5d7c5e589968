//! [`plan`](super::plan()) with a cache: only services whose inputs changed are planned again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_exports::local::LocalView;
use agent_ir::Clusterset;
use agent_ir::dns::DnsTable;
use federation_model::capacity::ClientLoad;
use federation_model::sorted_lookup::SortedLookup;
use federation_model::{ClusterId, FederationView, Namespace, ServiceId, UnixMillis};

use super::context::PlanContext;
use super::service::ServiceInputs;
use super::service_plan::ServicePlan;
use super::{FailoverContext, PlanConfig, bundles, cluster_domains, drains, localities, paths};
use crate::DesiredState;

/// Computes successive plans. Each equals the result of [`plan`](super::plan()) with the same
/// arguments.
#[derive(Debug, Default)]
pub struct ImportPlanner {
    context: Option<PlanContext>,
    services: BTreeMap<ServiceId, PlannedService>,
    trust: Option<Arc<Trust>>,
    dns: Arc<DnsTable>,
    /// The namespaces that `dns` was built for.
    namespaces: Option<BTreeSet<Namespace>>,
}

#[derive(Debug)]
struct PlannedService {
    inputs: ServiceInputs,
    load: Option<ClientLoad>,
    plan: ServicePlan,
}

/// The time of a plan, and the clusters that changed since the last one.
struct Changes {
    now: UnixMillis,
    clusters: BTreeSet<ClusterId>,
}

impl PlannedService {
    fn new(id: &ServiceId, inputs: ServiceInputs, context: &PlanContext, now: UnixMillis) -> Self {
        let plan = ServicePlan::new(id, &inputs, context, now);
        Self {
            inputs,
            load: context.loads.get(id).cloned(),
            plan,
        }
    }

    /// Whether the plan is still valid for `inputs` and `load`.
    fn is_current(
        &self,
        inputs: &ServiceInputs,
        load: Option<&ClientLoad>,
        changes: &Changes,
    ) -> bool {
        self.plan.next_change_at.is_none_or(|at| changes.now < at)
            && &self.inputs == inputs
            && self.load.as_ref() == load
            && !inputs.is_exported_by_any(&changes.clusters)
    }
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
        let inputs = ServiceInputs::all(view, local, &config.pod_access);
        let context = PlanContext::new(view, config, failover);
        let (gateways, paths) =
            paths::for_gateways(view, &config.cluster, &context.addresses, &config.paths);

        let dns_changed = self.update(view, inputs, context, failover.now);
        if dns_changed || self.namespaces != config.namespaces {
            self.namespaces.clone_from(&config.namespaces);
            self.update_dns();
        }

        let plans = || self.services.values().map(|service| &service.plan);
        let cluster_domains = cluster_domains(view, config);
        let trust = Trust {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            bundles: bundles(view, config, &cluster_domains),
            cluster_domains,
        };

        let own = view.clusters.get(&config.cluster);

        let clusterset = Clusterset {
            trust: Arc::clone(
                self.trust
                    .insert(agent_ir::memo::reuse(self.trust.as_ref(), trust)),
            ),
            gateways,
            paths,
            localities: localities(view).into(),
            exports: plans()
                .flat_map(|plan| plan.exports.iter().cloned())
                .collect(),
            udp_exports: plans()
                .flat_map(|plan| plan.udp_exports.iter().cloned())
                .collect(),
            imports: plans()
                .flat_map(|plan| plan.imports.iter().cloned())
                .collect(),
            udp_imports: plans()
                .flat_map(|plan| plan.udp_imports.iter().cloned())
                .collect(),
            listen_ports: config.listen_ports.clone().unwrap_or_default(),
            drains: own
                .map(|own| drains::completed(own, local))
                .unwrap_or_default(),
            withheld_endpoints: drains::withheld_endpoints(local),
        };

        let next_change_at = plans().filter_map(|plan| plan.next_change_at).min();
        let direct = self
            .services
            .iter()
            .filter_map(|(id, service)| Some((id.clone(), service.plan.direct.clone()?)));

        let capacities = self
            .services
            .iter()
            .filter_map(|(id, service)| Some((id.clone(), service.plan.capacity?)));
        let direct = direct.collect();
        let capacities = capacities.collect();

        DesiredState {
            dns: Arc::clone(&self.dns),
            clusterset,
            direct,
            capacities,
            next_change_at,
        }
    }

    /// Builds the DNS table anew.
    fn update_dns(&mut self) {
        let resolves = |id: &ServiceId| {
            self.namespaces
                .as_ref()
                .is_none_or(|all| all.contains(&id.namespace))
        };

        let with_records = self.services.iter().filter(|(id, _)| resolves(id));
        let record = |(id, service): (&ServiceId, &PlannedService)| {
            Some((id.clone(), service.plan.dns.clone()?))
        };
        self.dns = Arc::new(DnsTable {
            services: with_records.filter_map(record).collect(),
        });
    }

    /// Plans changed services. Returns whether a DNS record changed.
    fn update<'a>(
        &mut self,
        view: &FederationView,
        inputs: impl Iterator<Item = (&'a ServiceId, ServiceInputs)>,
        context: PlanContext,
        now: UnixMillis,
    ) -> bool {
        let clusters = self
            .context
            .as_ref()
            .and_then(|before| context.changed_clusters(before));
        let clusters = clusters.unwrap_or_else(|| {
            self.services.clear();
            BTreeSet::new()
        });
        let changes = Changes { now, clusters };

        let dns_changed = if self.services.keys().eq(view.exports.keys()) {
            self.update_services(inputs, &context, &changes)
        } else {
            self.replace_services(inputs, &context, &changes);
            true
        };

        self.context = Some(context);
        dns_changed
    }

    /// Plans changed services in place; `inputs` has the same services as before. Returns whether a
    /// DNS record changed.
    fn update_services<'a>(
        &mut self,
        inputs: impl Iterator<Item = (&'a ServiceId, ServiceInputs)>,
        context: &PlanContext,
        changes: &Changes,
    ) -> bool {
        let mut dns_changed = false;
        for ((id, inputs), service) in inputs.zip(self.services.values_mut()) {
            if !service.is_current(&inputs, context.loads.get(id), changes) {
                let planned = PlannedService::new(id, inputs, context, changes.now);
                dns_changed |= service.plan.dns != planned.plan.dns;
                *service = planned;
            }
        }

        dns_changed
    }

    /// Builds the map of services anew, after services were added or removed. Current plans are
    /// kept.
    fn replace_services<'a>(
        &mut self,
        inputs: impl Iterator<Item = (&'a ServiceId, ServiceInputs)>,
        context: &PlanContext,
        changes: &Changes,
    ) {
        let mut before = SortedLookup::new(std::mem::take(&mut self.services));
        let planned = |(id, inputs): (&ServiceId, ServiceInputs)| {
            let current = before
                .take(id)
                .filter(|service| service.is_current(&inputs, context.loads.get(id), changes));
            let service =
                current.unwrap_or_else(|| PlannedService::new(id, inputs, context, changes.now));
            (id.clone(), service)
        };

        self.services = inputs.map(planned).collect();
    }
}
