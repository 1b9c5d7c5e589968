//! The first part of the IR: trust domains, exports and imports. It needs no pods, routes or
//! Secrets, so east-west gateways get it without waiting for those.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_filter::ClientAccess;
use agent_data_plane::{
    ActiveExports, CompletedDrain, ExportedPort, GatewayPaths, GatewayZones, ServicePortId, Trust,
};
use agent_policy::{ClusterDomain, Domain, TrafficPolicy};
use federation_model::{ClusterId, DrainScope, SharedMap};

use crate::{Backend, BackendId, ClusterLocality, PortEndpoints, Priority};

/// Imported service ports.
pub type Imports = SharedMap<ServicePortId, Arc<ImportedPort>>;

/// Exported service ports.
pub type Exports = SharedMap<ServicePortId, ExportedPort>;

/// The clusterset, as one cluster sees it. The ServiceExport or ServiceImport of a port has the
/// name of its service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clusterset {
    /// The local cluster, and the trust domains of all clusters.
    pub trust: Arc<Trust>,
    /// The addresses at which the east-west gateways reach the other clusters.
    pub gateways: BTreeMap<ClusterId, BTreeSet<SocketAddr>>,
    /// The part of the local east-west gateways in reverse sessions, relays and HTTP proxies.
    pub paths: GatewayPaths,
    /// Where the clusters are.
    pub localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
    /// The local TCP ports that other clusters may connect to.
    pub exports: Exports,
    /// The local UDP ports that other clusters may send to.
    pub udp_exports: Exports,
    /// The imported TCP ports.
    pub imports: Imports,
    /// The imported UDP ports.
    pub udp_imports: Imports,
    /// The port of the local east-west gateways for each imported port. Empty if they listen on the
    /// VIPs.
    pub listen_ports: Arc<BTreeMap<ServicePortId, NonZeroU16>>,
    /// Empty unless the gateways keep connections in their zone.
    pub gateway_zones: Arc<GatewayZones>,
    /// The drains of the local cluster that have reached 0 %.
    pub drains: BTreeMap<DrainScope, CompletedDrain>,
    /// The ready endpoints that a drain has removed from the exported UDP ports.
    pub withheld_endpoints: BTreeSet<IpAddr>,
    pub active_exports: ActiveExports,
    /// Which local clients the east-west gateways admit to the imports. `None` while the cluster
    /// has policies, and its pods are not listed yet.
    pub clients: Option<ClientAccess>,
}

/// A port of an imported service, with its exporters in the order of failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedPort {
    /// Has each endpoint that another cluster lists.
    pub port: PortEndpoints,
    /// The same priorities with the east-west gateways of other clusters instead of their
    /// endpoints.
    pub by_gateway: Arc<Vec<Priority>>,
    /// Whether a FailoverPolicy sets the priorities.
    pub has_failover_policy: bool,
    /// Whether a capacity sets the weights of the first priority.
    pub spills_over: bool,
    /// Whether clients prefer endpoints in their zone (`trafficDistribution`).
    pub prefers_zone: bool,
    /// Exporters that are unreachable, recovering or being drained.
    pub impaired: BTreeSet<ClusterId>,
    /// Whether local clients reach the local endpoints only directly. Through an east-west gateway,
    /// they would bypass NetworkPolicies.
    pub is_direct: bool,
    pub local_rank: LocalRank,
    /// Whether the service has one active cluster.
    pub is_manual: bool,
}

/// The rank of the local pods under a `cluster.local` name that fails over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalRank {
    First,
    /// All of them terminate, and another cluster has ready pods.
    Last,
    /// The cluster is a standby, or it is drained.
    Excluded,
}

impl Clusterset {
    /// A clusterset without services.
    pub fn new(trust: Trust) -> Self {
        Self {
            trust: trust.into(),
            gateways: BTreeMap::new(),
            paths: GatewayPaths::default(),
            localities: Arc::default(),
            exports: Exports::new(),
            udp_exports: Exports::new(),
            imports: Imports::new(),
            udp_imports: Imports::new(),
            listen_ports: Arc::default(),
            gateway_zones: Arc::default(),
            drains: BTreeMap::new(),
            withheld_endpoints: BTreeSet::new(),
            active_exports: ActiveExports::default(),
            clients: Some(ClientAccess::default()),
        }
    }
}

impl ImportedPort {
    /// A port whose exporters list no endpoints.
    pub fn new(port: PortEndpoints) -> Self {
        Self {
            by_gateway: Arc::clone(&port.priorities),
            port,
            has_failover_policy: false,
            spills_over: false,
            prefers_zone: false,
            impaired: BTreeSet::new(),
            is_direct: false,
            local_rank: LocalRank::First,
            is_manual: false,
        }
    }

    /// The backend without any DestinationRule, for clients in the cluster `local`.
    pub(crate) fn backend(&self, port: &ServicePortId, local: &ClusterId) -> Backend {
        let address = self.port.vip.first().copied();
        let id = BackendId {
            domain: Domain::Clusterset,
            port: port.clone(),
            subset: None,
            address,
            entry_namespace: None,
            cluster_domain: ClusterDomain::default(),
        };

        let backend = Backend::new(id, self.port.clone(), TrafficPolicy::default());
        Backend {
            has_gateway_target: self.port.has_gateway_target(local),
            ..backend
        }
    }
}
