//! The intermediate representation (IR): what all resources of a cluster mean together, with every
//! reference resolved. `agent-imports` and `agent-translate` write it. The configuration of all
//! proxies, DNS, statuses and diagnostics are derived from it.
//!
//! Reading order: [`Ir`] → [`Clusterset`] and [`dns`] → [`Workload`] → [`Endpoint`] → [`Backend`] →
//! [`Catalog`] (resolves destinations) → [`Routes`] → [`ClientView`] and [`Proxy`] (what applies to
//! one client or Envoy). With [`memo`], versions share their unchanged parts.

mod ambient;
mod backend;
mod catalog;
mod client;
mod clusterset;
pub mod dns;
mod east_west;
mod endpoint;
mod external;
mod forwarded_exports;
mod hashing;
mod ingress;
mod locality;
pub mod memo;
mod policies;
mod proxy;
mod required_routes;
mod routes;
pub mod waypoint;
mod workload;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::{ServicePortId, Trust, Via};
use agent_policy::ClusterDomain;
use federation_model::{ClusterId, Namespace, SharedMap};

pub use ambient::{AmbientNode, AmbientNodes, NamedPort, POD_HOST, PodNetwork, server_name};
pub use backend::{Backend, BackendId, Backends, Credentials, Discovery, SecretError};
pub use catalog::{Catalog, CatalogEntry, ImportServices, Origin, Unresolved};
pub use client::{
    BackendLayers, ClientBackends, ClientView, FailoverClasses, Scoped, ScopedTables,
};
pub use clusterset::{Clusterset, Exports, ImportedPort, Imports, LocalRank};
pub use east_west::GatewayEncoder;
pub use endpoint::{Endpoint, PortEndpoints, Priority, RemoteEndpoint, RevokedIds};
pub use external::{EgressScope, ExternalPort, StreamRoute, declarations, preferred};
pub use forwarded_exports::ForwardedExports;
pub use hashing::ClientHashing;
pub use ingress::{GatewayMembers, IngressGateway, RouteProtocol};
pub use locality::{ClusterLocality, LocalityOrder, Topology, TopologyHints};
pub use policies::{Policies, PolicySets, WorkloadClass};
pub use proxy::{Proxy, Role};
pub use required_routes::AmbientRouting;
pub use routes::{RouteTable, Routes};
pub use workload::{
    DataPlaneMode, TargetPorts, Workload, Workloads, WorkloadsByAddress, WorkloadsByKey,
};

/// The mesh of one cluster. A change of endpoints replaces only the fields that contain endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ir {
    /// Trust domains, exports and imports.
    pub clusterset: Arc<Clusterset>,
    /// False if no proxy but the east-west gateways follows routes and policies.
    pub has_mesh: bool,
    /// All services with their ports and subsets.
    pub catalog: Arc<Catalog>,
    /// Backends, routes and other resources that depend on the client. See [`Ir::for_client`] and
    /// [`Proxy`].
    pub scoped: Scoped,
    /// The endpoints of local Services, before routes and DestinationRules apply.
    pub local_ports: SharedMap<ServicePortId, PortEndpoints>,
    /// All pods and virtual machines.
    pub workloads: Arc<Workloads>,
    /// The exports of single StatefulSet pods, which have no Service, by the address of the pod.
    pub pod_exports: Arc<BTreeMap<IpAddr, TargetPorts>>,
    /// What all pods of a namespace accept from the local east-west gateways.
    pub forwarded_exports: Arc<BTreeMap<Namespace, Arc<ForwardedExports>>>,
    /// The nodes with a node proxy.
    pub nodes: AmbientNodes,
    /// The waypoints of ambient pods.
    pub waypoints: waypoint::Waypoints,
    /// The ingress gateways by their Deployment (`namespace/name`).
    pub ingresses: BTreeMap<String, Arc<IngressGateway>>,
    /// The security policies of each class of workloads.
    pub policies: Arc<Policies>,
    /// The backends of external authorizers, by the name of the provider.
    pub authorizers: Arc<BTreeMap<String, BackendId>>,
}

/// Caches the backends for [`Ir::without_mesh`].
pub type ImportBackends = memo::Derived<Imports, BackendId, Arc<Backend>, ClusterId>;

impl Ir {
    /// The IR for east-west gateways, and for standalone Envoys that follow no routes and policies.
    pub fn without_mesh(clusterset: Arc<Clusterset>, cache: &mut ImportBackends) -> Self {
        let cluster = clusterset.trust.cluster.clone();
        let backends = cache.update_with(cluster, &clusterset.imports, |cluster, id, import| {
            let backend = import.backend(id, cluster);
            [(backend.id.clone(), Arc::new(backend))]
        });

        Self {
            clusterset,
            has_mesh: false,
            catalog: Arc::default(),
            scoped: ScopedTables {
                backends: Arc::new(backends),
                ..ScopedTables::default()
            }
            .into(),
            local_ports: SharedMap::new(),
            workloads: Arc::default(),
            pod_exports: Arc::default(),
            forwarded_exports: Arc::default(),
            nodes: AmbientNodes::new(),
            waypoints: SharedMap::new(),
            ingresses: BTreeMap::new(),
            policies: Arc::default(),
            authorizers: Arc::default(),
        }
    }

    /// The local cluster, and the trust domains of all clusters.
    pub fn trust(&self) -> &Arc<Trust> {
        &self.clusterset.trust
    }

    /// The DNS domain of the local Services.
    pub fn cluster_domain(&self) -> &ClusterDomain {
        &self.catalog.cluster_domain
    }

    /// The ingress gateway with this Deployment.
    pub fn ingress(&self, name: &str) -> Option<&Arc<IngressGateway>> {
        self.ingresses.get(name)
    }

    /// How a sidecar connects to the address of a pod.
    pub fn pod_endpoint(&self, address: SocketAddr) -> Endpoint {
        let pod = self.workloads.at(address.ip());
        let identity = pod
            .and_then(|pod| pod.mtls_identity(address.port()))
            .cloned();
        let revoked = identity
            .iter()
            .filter(|id| self.trust().rejects_server(id))
            .cloned()
            .collect();

        let via = Via::sidecar(address.port(), server_name(pod, address.ip()), identity);
        Endpoint {
            revoked,
            ..Endpoint::new(address, self.trust().cluster.clone(), via)
        }
    }
}
