//! The resources that all sidecars share. After a change it rebuilds only what is affected.

mod endpoints;
pub(super) mod services;
mod topology;
pub(super) mod virtual_hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_policy::{Client, Domain, GatewayTarget, Ingress, PolicyTarget, Routing, SecurityPolicies};
use federation_model::data_plane::{EgressListener, GatewayConfig, ServicePortId};
use federation_model::sidecars::{MeshPeer, OutboundTrafficPolicy, SidecarPod, Topology, TopologyHints};
use federation_model::{Namespace, ServiceId};

pub use self::endpoints::Endpoints;
pub(super) use self::endpoints::TOTAL_WEIGHT;
use self::services::Services;
use self::topology::NearbyEndpoints;
use self::virtual_hosts::{ClientHost, VirtualHosts};
use super::access::AccessRules;
use super::capture;
use super::destination::Unknown;
use super::external::{External, Scope, Scopes};
use super::inbound_capture::InboundBuilder;
use super::ingress::{IngressResources, Ingresses};
use crate::resource::{ByName, Resource, Resources};

/// What sidecars need to know about their own cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeshConfig {
    /// The TCP ports of Services, with their endpoints.
    pub ports: BTreeMap<ServicePortId, EgressListener>,
    /// The pods with a sidecar.
    pub pods: BTreeMap<IpAddr, MeshPeer>,
    /// The same pods by the ids of their nodes (`namespace/pod`), also those without an address.
    pub sidecars: BTreeMap<String, Arc<SidecarPod>>,
    /// The Services with topology hints.
    pub hints: BTreeMap<ServiceId, TopologyHints>,
    /// What happens to connections to other destinations.
    pub outbound: OutboundTrafficPolicy,
    /// Rules for the requests to services, and how clients use services.
    pub routing: Arc<Routing>,
    /// What the Envoys of Gateways accept, by their service account (`namespace/name`).
    pub ingresses: BTreeMap<String, Arc<Ingress>>,
    /// How policies select these Gateways.
    pub gateway_targets: BTreeMap<String, GatewayTarget>,
    /// Whether the Gateways are not known yet. Their Envoys keep the last configuration until they are.
    pub are_ingresses_pending: bool,
    /// Who may call the pods.
    pub access: Arc<SecurityPolicies>,
    /// The endpoints of UDP ports, for Gateways.
    pub udp: BTreeMap<ServicePortId, BTreeSet<SocketAddr>>,
}

/// The resources that are the same for several sidecars.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Mesh {
    pub(super) clusters: Resources,
    pub(super) endpoints: Resources,
    /// Without and with IPv6.
    outbound: [Resources; 2],
    pub(super) routes: Resources,
    virtual_hosts: Resources,
    /// Virtual hosts that differ between clients.
    by_client: Vec<Arc<ClientHost>>,
    /// Those of the Envoys of Gateways, by their service account.
    pub(super) ingresses: BTreeMap<String, Arc<IngressResources>>,
    /// The names of the clusters of authorizers.
    authorizers: BTreeSet<String>,
    /// The ranges around the addresses of pods.
    pub(super) pods: BTreeSet<(IpAddr, u32)>,
}

/// The range around the address of a pod, with its prefix length. The set of ranges changes only when a node gets its first
/// pod with a sidecar, so that sidecars rarely need a new listener.
fn range_of(pod: IpAddr) -> (IpAddr, u32) {
    match pod {
        IpAddr::V4(address) => (IpAddr::from((address.to_bits() & !0xff).to_be_bytes()), 24),
        IpAddr::V6(address) => (IpAddr::from((address.to_bits() & !0xffff).to_be_bytes()), 112),
    }
}

impl Mesh {
    /// Whether the address belongs to a pod, or could belong to one.
    pub(super) fn is_pod(&self, address: &SocketAddr) -> bool {
        self.pods.contains(&range_of(address.ip())) && self.clusters.get(&address.to_string()).is_none()
    }

    /// The clusters and endpoints of authorizers.
    pub(super) fn authorizers(&self) -> [ByName; 2] {
        [&self.clusters, &self.endpoints].map(|resources| {
            let resource = |name: &String| Some((name.clone(), resources.get(name)?.clone()));
            self.authorizers.iter().filter_map(resource).collect()
        })
    }

    pub(super) fn outbound(&self, ipv6: bool) -> &Resources {
        let [ipv4_only, dual_stack] = &self.outbound;
        if ipv6 { dual_stack } else { ipv4_only }
    }

    /// The virtual hosts for one client.
    pub(super) fn virtual_hosts(&self, client: Client<'_>, scope: Option<&Scope>) -> Resources {
        let external = scope.into_iter().flat_map(|scope| scope.virtual_hosts(client));
        self.virtual_hosts
            .with_own(self.by_client.iter().map(|host| host.of(client)).chain(external).collect())
    }
}

/// Builds [`Mesh`] for successive configurations. The result depends only on the last one.
#[derive(Debug, Default)]
pub struct MeshBuilder {
    last: Option<(Arc<GatewayConfig>, Arc<MeshConfig>, Arc<Mesh>)>,
    services: Services,
    virtual_hosts: VirtualHosts,
    ingresses: Ingresses,
    external: External,
    scopes: Scopes,
    access: AccessRules,
    pub(crate) inbound: InboundBuilder,
    nearby: NearbyEndpoints,
    /// Clusters that get copies of requests, and those of authorizers.
    mirrors: BTreeSet<String>,
}

impl MeshConfig {
    /// Whether the two differ at most in rules for requests, and in Gateways.
    fn has_same_services(&self, other: &Self) -> bool {
        let (own, others) = (&self.routing, &other.routing);
        self.ports == other.ports
            && self.pods == other.pods
            && self.hints == other.hints
            && self.outbound == other.outbound
            && own.tcp == others.tcp
            && own.destination_rules == others.destination_rules
            && own.external == others.external
    }
}

impl MeshBuilder {
    /// What only some sidecars get, for the last configuration. `None`: nothing.
    pub fn scope(&mut self, client: Client<'_>) -> Option<Arc<Scope>> {
        let (config, local, mesh) = self.last.as_ref()?;
        self.scopes.of(client, &self.external, Endpoints { mesh: local, imports: &config.egress }, mesh)
    }

    /// The rules for the clients of a workload, for the last configuration.
    pub fn access(&mut self, namespace: Option<&Namespace>, workload: PolicyTarget<'_>) -> Arc<ByName> {
        self.access.of(namespace, workload)
    }

    /// The endpoints that depend on where a client runs, for the last configuration.
    pub fn nearby_endpoints(&mut self, client: &[Topology]) -> ByName {
        let Some((_, local, _)) = &self.last else { return ByName::new() };
        self.nearby.get(client, local, &self.services)
    }

    /// Builds the resources for imported services, which are in `config`, and for those of the cluster.
    pub fn build(&mut self, config: &Arc<GatewayConfig>, local: &Arc<MeshConfig>) -> Arc<Mesh> {
        if let Some((last, last_local, mesh)) = &self.last
            && Arc::ptr_eq(last, config)
            && Arc::ptr_eq(last_local, local)
        {
            return Arc::clone(mesh);
        }
        let services = Endpoints { mesh: local, imports: &config.egress };
        let last = self
            .last
            .as_ref()
            .filter(|(last, last_local, _)| Arc::ptr_eq(last, config) && last_local.has_same_services(local));
        let unchanged = last.map(|(_, _, mesh)| Arc::clone(mesh));
        let have_names_changed = unchanged.is_none() && self.services.update(services);
        self.virtual_hosts.update(&local.routing.http, &self.services, have_names_changed);
        self.external.update(config, local, &self.services, have_names_changed);
        self.scopes.clear();
        self.inbound.update(config);
        if unchanged.is_none() {
            self.nearby = NearbyEndpoints::default();
        }
        let cluster = |id: &ServicePortId| {
            let mut clusters = [Domain::Cluster, Domain::Clusterset]
                .into_iter()
                .flat_map(|domain| self.services.clusters_of(domain, id));
            clusters.next().map(str::to_owned)
        };
        self.access.update(&local.access, &config.trust_domain, cluster);
        let mirrors =
            self.virtual_hosts.mirrors().into_iter().chain(self.access.clusters().cloned()).collect();
        let unchanged = unchanged.filter(|_| mirrors == self.mirrors);
        self.mirrors = mirrors;
        let last = self.last.as_ref().map(|(_, _, mesh)| Arc::clone(mesh)).unwrap_or_default();
        let all = match unchanged {
            Some(mesh) => Arc::unwrap_or_clone(mesh),
            None => self.services_and_listeners(config, local, &last),
        };
        let mesh = Arc::new(Mesh {
            virtual_hosts: Resources::shared(self.virtual_hosts.for_all()).after(&last.virtual_hosts),
            by_client: self.virtual_hosts.by_client(),
            ingresses: self.ingresses.update(services, &self.external, &config.cluster),
            authorizers: self.access.clusters().cloned().collect(),
            ..all
        });
        self.last = Some((Arc::clone(config), Arc::clone(local), Arc::clone(&mesh)));
        mesh
    }

    /// All resources that do not depend on rules for requests.
    fn services_and_listeners(&self, config: &GatewayConfig, local: &MeshConfig, last: &Mesh) -> Mesh {
        let services = Endpoints { mesh: local, imports: &config.egress };
        let mut addresses: Vec<_> = services.ports().flat_map(services::destinations).collect();
        addresses.sort_by_key(|(address, _)| *address);
        let pods: BTreeSet<(IpAddr, u32)> = local.pods.keys().copied().map(range_of).collect();
        let outbound = |ipv6| {
            let listener = capture::outbound(&addresses, &pods, &Unknown::default(), local.outbound, ipv6);
            Resources::shared([(listener.name.clone(), Resource::new(&listener))].into())
        };
        let fixed = capture::clusters().map(|cluster| (cluster.name.clone(), Resource::new(&cluster)));
        let routes = capture::routes();
        let one = |name: &str, resource| Resources::shared([(name.to_owned(), resource)].into());
        let (clusters, endpoints) = self.services.resources();
        Mesh {
            // Envoy does not wait for these clusters, as it does for others.
            clusters: Resources::on_demand(clusters, self.mirrors.clone())
                .after(&last.clusters)
                .with_own(fixed.into()),
            endpoints: Resources::on_demand(endpoints, BTreeSet::new()).after(&last.endpoints),
            outbound: [false, true].map(outbound),
            routes: one(&routes.name, Resource::new(&routes)),
            pods,
            ..Mesh::default()
        }
    }
}
