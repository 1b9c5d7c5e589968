//! Decides which local clients may reach other clusters under the name of a local Service.
//!
//! The pods of other clusters are beyond the local policies. So a client fails over only if the
//! NetworkPolicies, PeerAuthentications and AuthorizationPolicies of the Service's local pods admit
//! it. What only those pods' proxies or the CNI could decide admits no client.
//!
//! Reading order: `services` (the pods of a Service, also when they are gone) → `network` and
//! `authorization` (their policies) → `guard` (the decision) → `gateways` and `proxies` (its form
//! for east-west gateways, and for clients that connect to other clusters themselves).

mod authorization;
mod gateways;
mod guard;
mod network;
pub(crate) mod proxies;
mod services;
mod targets;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::client_filter::ClientAccess;
use agent_exports::local::LocalExports;
use agent_ir::memo::{Derived, Memo};
use agent_ir::{Workload, Workloads};
use agent_objects::source_state::SourceState;
use agent_policy::{AuthorizationPolicy, ByNamespace, SecurityPolicies};
use federation_model::export::Protocol;
use federation_model::{ServiceId, SharedMap, TrustDomain};

use self::gateways::GatewayFilters;
pub use self::guard::ServiceGuard;
use self::guard::{LocalPolicies, PolicyTable};
pub use self::network::unevaluated_policies;
pub use self::services::LastPods;
use self::services::{LocalServices, ServiceTable};
use crate::Translator;
use crate::cluster::MeshObjects;
use crate::ingress::NamespaceLabels;

/// Everything that the decision reads, besides the [`LastPods`].
#[derive(Debug, Clone, Copy)]
pub struct FailoverInput<'a> {
    /// The resources of users, and the kinds that the agent may not read.
    pub source: &'a SourceState,
    /// Services and pods.
    pub mesh: &'a MeshObjects,
    /// The exports of the local cluster, for their roles.
    pub exports: &'a LocalExports,
    /// The AuthorizationPolicies of other clusters.
    pub shared_policies: &'a ByNamespace<AuthorizationPolicy>,
    /// The local trust domain.
    pub trust_domain: &'a TrustDomain,
}

/// The Services whose policies restrict a failover.
pub type Guards = SharedMap<ServiceId, Arc<ServiceGuard>>;

/// Which clients may reach other clusters. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailoverAccess {
    pub guards: Guards,
    /// The guards in the form that east-west gateways apply.
    pub gateways: ClientAccess,
    /// The pods that are, or can be, clients.
    pub workloads: Arc<Workloads>,
    namespaces: NamespaceLabels,
}

impl FailoverAccess {
    /// Whether a pod may reach other clusters at a port of a service, under either name. A pod with
    /// a proxy connects to them itself, except for UDP. The other pods pass an east-west gateway.
    pub fn admits(&self, client: &Workload, id: &ServicePortId, protocol: Protocol) -> bool {
        let Some(guard) = self.guards.get(&id.service) else {
            return true;
        };
        let Some(port) = guard.ports.get(&(id.port, protocol)) else {
            return true;
        };

        if protocol == Protocol::Tcp && proxies::connects_itself(client) {
            port.admits_proxy(client, &self.namespaces)
        } else {
            !guard.is_at_gateways || port.admits_without_proxy(client, &self.namespaces)
        }
    }

    /// The workloads, as `namespace/name`, that cannot reach other clusters at some port of a
    /// service. Pods in the network of a node are left out.
    pub fn denied_workloads(&self, service: &ServiceId) -> BTreeSet<String> {
        let guard = self.guards.get(service);
        let mut denied = BTreeSet::new();

        for (port, protocol) in guard.iter().flat_map(|guard| guard.ports.keys()) {
            let id = ServicePortId {
                service: service.clone(),
                port: *port,
            };
            for pod in self.workloads.iter() {
                if !pod.is_in_node_network && !self.admits(pod, &id, *protocol) {
                    denied.insert(format!("{}/{}", pod.namespace, pod.info.name));
                }
            }
        }
        denied
    }

    /// Whether the NetworkPolicies of a Service's pods admit a pod on all ports.
    pub fn is_reachable_from(&self, id: &ServiceId, client: &Workload) -> bool {
        let guard = self.guards.get(id);
        let mut ports = guard.iter().flat_map(|guard| guard.ports.values());
        ports.all(|port| port.network_admits(client, &self.namespaces))
    }
}

/// Each field keeps the state of one step.
#[derive(Debug, Default)]
pub(crate) struct FailoverSteps {
    services: ServiceTable,
    security: Memo<(Arc<SecurityPolicies>, Arc<targets::Targets>), SecurityPolicies>,
    targets: targets::TargetTable,
    policies: PolicyTable,
    guards: Derived<LocalServices, ServiceId, Arc<ServiceGuard>, LocalPolicies>,
    gateways: GatewayFilters,
    pub(crate) proxies: proxies::ProxyTable,
}

impl Translator {
    /// Decides which clients may fail over. Later translations apply the result to sidecars, node
    /// proxies and ingress gateways.
    ///
    /// It updates `last_pods`, which the caller keeps across restarts. The result depends only on
    /// the arguments, so a new translator gives the same one.
    pub fn failover_access(
        &mut self,
        input: FailoverInput<'_>,
        last_pods: &mut LastPods,
    ) -> FailoverAccess {
        let FailoverInput { source, mesh, .. } = input;
        let objects = &source.objects;
        let workloads = self.workloads(objects, mesh, input.trust_domain);
        let resources = self.security_policies(objects, input.shared_policies, input.trust_domain);
        let resources = self.with_pod_addresses(resources, &workloads, &mesh.pod_ranges);

        let steps = &mut self.failover;
        let services = steps
            .services
            .update(input, &workloads, &self.settings, last_pods);

        let targets = steps.targets.update(&resources, mesh, &services);
        let security =
            steps
                .security
                .get((resources, targets), |(all, targets)| SecurityPolicies {
                    targets: Arc::clone(targets),
                    ..SecurityPolicies::clone(all)
                });

        let policies = steps.policies.update(input, security);
        let guards = steps
            .guards
            .update_with(policies, &services, |policies, id, service| {
                let guard = ServiceGuard::new(id, service, policies)?;
                Some((id.clone(), Arc::new(guard)))
            });

        steps.proxies.set(&guards, &mesh.namespaces);
        FailoverAccess {
            gateways: steps.gateways.update(&guards, &workloads, &mesh.namespaces),
            guards,
            workloads,
            namespaces: mesh.namespaces.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
