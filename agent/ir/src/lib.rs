//! The intermediate representation (IR) of the mesh: what all resources of a cluster mean together, with every reference resolved.
//! `agent-plan` translates resources into it, `agent-xds` encodes it, and statuses and diagnostics read it.
//!
//! Reading order: [`Ir`] → [`Catalog`] (resolves destinations) → [`Backend`] → [`Routes`] → [`ExternalPort`] → [`IngressGateway`] →
//! [`Policies`]. With [`memo`], unchanged parts are shared between versions.

mod ambient;
mod backend;
mod catalog;
pub mod dns;
mod external;
mod ingress;
mod locality;
pub mod memo;
mod policies;
mod routes;
pub mod waypoint;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::{MeshPeer, OutboundTrafficPolicy, SidecarPod};
use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId, Target, Via};
use agent_policy::envoy_filter::EnvoyFilters;
use agent_policy::telemetry::Telemetries;
use agent_policy::{Client, ClientClass, DestinationRules, Domain, Sidecars};

pub use ambient::{AmbientNode, AmbientNodes, NodePod, POD_HOST, PodNetwork, server_name};
pub use backend::{Backend, BackendId, Backends, Credentials, Discovery, SecretError, Workloads};
pub use catalog::{Catalog, CatalogEntry, Origin, Unresolved};
pub use external::{EgressScope, ExternalPort, StreamRoute};
pub use ingress::{GatewayMembers, IngressGateway, RouteProtocol};
pub use locality::LocalityOrder;
pub use policies::{Policies, WorkloadClass};
pub use routes::{RouteTable, Routes};

/// Backends by the clients that use them.
pub type ClientBackends = BTreeMap<ClientClass, Arc<Backends>>;

/// The mesh of one cluster. A change of endpoints replaces only the fields that contain endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ir {
    /// Trust bundles, exports and imports, as the east-west gateways have them.
    pub federation: Arc<GatewayConfig>,
    /// All services with their ports and subsets.
    pub catalog: Arc<Catalog>,
    /// The TCP ports of local and imported services, and their subsets.
    pub backends: Arc<Backends>,
    /// The backends that differ for a class of sidecars, also external ones.
    pub client_backends: Arc<ClientBackends>,
    /// The DestinationRules, which define these classes.
    pub rules: Arc<DestinationRules>,
    /// The endpoints of local Services, before routes and DestinationRules apply.
    pub local_ports: Arc<BTreeMap<ServicePortId, EgressListener>>,
    /// The HTTP routes of local and imported services.
    pub routes: Arc<RouteTable>,
    /// The ports of external services. Those of older ServiceEntries come first.
    pub external: Arc<Vec<Arc<ExternalPort>>>,
    /// The `Sidecar` resources, for [`Ir::egress_scope`].
    pub egress: Sidecars,
    /// The default for connections to unknown destinations.
    pub outbound: OutboundTrafficPolicy,
    /// The pods with a sidecar, or in ambient mode.
    pub pods: Arc<BTreeMap<IpAddr, MeshPeer>>,
    /// The same pods by `namespace/name`, also those without an address.
    pub sidecars: Arc<BTreeMap<String, Arc<SidecarPod>>>,
    /// The nodes with a node proxy.
    pub nodes: Arc<AmbientNodes>,
    /// The waypoints of ambient pods.
    pub waypoints: Arc<waypoint::Waypoints>,
    /// The ingress gateways by their Deployment (`namespace/name`). `None` until their Secrets are read.
    pub ingresses: Option<BTreeMap<String, Arc<IngressGateway>>>,
    /// The security policies of each class of workloads.
    pub policies: Arc<Policies>,
    /// The backends of external authorizers, by the name of the provider.
    pub authorizers: Arc<BTreeMap<String, BackendId>>,
    /// What proxies report.
    pub telemetry: Arc<Telemetries>,
    /// Patches for the listeners of proxies.
    pub envoy_filters: Arc<EnvoyFilters>,
}

impl Ir {
    /// A backend, as a client sees it.
    pub fn backend(&self, id: &BackendId, client: Client<'_>) -> Option<&Arc<Backend>> {
        self.own_backends(client).and_then(|(_, own)| own.get(id)).or_else(|| match id.domain {
            Domain::External => self.external_port(&id.port, client.namespace)?.backend(id),
            _ => self.backends.get(id),
        })
    }

    /// The class of a client, and the backends that differ for it. `None` if there are none.
    pub fn own_backends(&self, client: Client<'_>) -> Option<(&ClientClass, &Arc<Backends>)> {
        self.client_backends.get_key_value(&self.rules.class(client.namespace?, client.labels))
    }

    /// The ingress gateway with this Deployment.
    pub fn ingress(&self, name: &str) -> Option<&Arc<IngressGateway>> {
        self.ingresses.as_ref()?.get(name)
    }

    /// The ingress gateway of a pod with a service account, and the name of its Deployment.
    pub fn ingress_of(&self, pod: &str, account: &str) -> Option<(&String, &Arc<IngressGateway>)> {
        let ranked = self.ingresses.iter().flatten().filter_map(|entry| match &entry.1.members {
            GatewayMembers::Pods(pods) => pods.contains(pod).then_some((0, entry)),
            GatewayMembers::Account(name) => (name == account).then_some((1, entry)),
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, entry)| entry)
    }

    /// How a sidecar connects to the address of a pod.
    pub fn pod_target(&self, address: SocketAddr) -> Target {
        let peer = self.pods.get(&address.ip()).filter(|peer| peer.mtls.contains(address.port()));
        let host = server_name(peer, address.ip());
        let via = Via::sidecar(address.port(), host, peer.map(|peer| peer.id.clone()));
        Target::new(address, self.federation.cluster.clone(), via)
    }
}
