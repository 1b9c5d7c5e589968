//! The configuration of a node proxy.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::{PortSet, Topology};
use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId, Target, TargetGroup, Via};
use agent_ir::waypoint::{Waypoint, service_name};
use agent_ir::{Backend, BackendId, POD_HOST, PodNetwork};
use federation_model::{
    AppProtocol, Bundle, ClusterId, ExportScope, Revoked, ServiceId, SpiffeId, TrustDomain,
};
use serde::{Deserialize, Serialize};

use crate::Member;

/// All services and peers of the cluster, and the pods of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeConfig {
    /// `None` before the first update.
    pub federation: Option<Arc<Federation>>,
    /// Service ports by cluster IP or VIP.
    pub routes: BTreeMap<SocketAddr, Arc<Route>>,
    /// The pods that accept mTLS.
    pub peers: BTreeMap<IpAddr, Peer>,
    /// The pods of the node by UID.
    pub pods: BTreeMap<String, Arc<PodConfig>>,
}

/// What decides about the peers of all pods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Federation {
    /// The local cluster.
    pub cluster: ClusterId,
    /// Its trust domain.
    pub trust_domain: TrustDomain,
    /// The CAs of all trust domains.
    pub bundles: Vec<Bundle>,
    /// The cluster of each trust domain.
    pub clusters: BTreeMap<TrustDomain, ClusterId>,
    /// The exported ports.
    pub exports: BTreeMap<ServicePortId, ExportScope>,
}

/// The targets for one destination address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The service with its DNS name. `None` for the address of a pod.
    pub service: Option<(ServiceId, Arc<str>)>,
    /// The targets by priority.
    pub port: EgressListener,
    /// The route for HTTP connections, if a waypoint replaces the local targets.
    pub http: Option<Arc<Self>>,
    /// The east-west gateways of remote endpoints, by the placeholder address of their target.
    gateways: BTreeMap<SocketAddr, Vec<SocketAddr>>,
}

/// A pod that accepts mTLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its identity.
    pub id: SpiffeId,
    /// The ports that accept mTLS.
    pub mtls: PortSet,
    /// Whether it has a sidecar or a waypoint.
    pub reads_http: bool,
}

/// A pod of the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodConfig {
    /// `namespace/name`.
    pub name: String,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// What its rules depend on.
    pub network: Arc<PodNetwork>,
    /// `None` outside of ambient mode.
    pub member: Option<Arc<Member>>,
}

impl NodeConfig {
    /// The route to a destination. `None`: it is outside of the mesh.
    pub fn route(&self, destination: SocketAddr) -> Option<Arc<Route>> {
        if let Some(route) = self.routes.get(&destination) {
            return Some(Arc::clone(route));
        }
        let peer = self.peers.get(&destination.ip()).filter(|peer| peer.mtls.contains(destination.port()))?;
        let via = Via::sidecar(destination.port(), POD_HOST, [peer.id.clone()]);
        let target = Target::new(destination, self.federation.as_ref()?.cluster.clone(), via);
        Some(Route::to(vec![target]).into())
    }

    /// Whether the proxy of the client must detect HTTP, because a sidecar selects its filters before it decrypts a connection.
    pub fn needs_detection(&self, route: &Route) -> bool {
        let ignores_http =
            |target: &Target| self.peers.get(&target.address.ip()).is_some_and(|peer| !peer.reads_http);
        route.port.app == AppProtocol::Undeclared
            && (route.http.is_some()
                || route.port.targets().any(|target| target.via.reaches_workload() && !ignores_http(target)))
    }
}

impl PodConfig {
    /// Why its HTTP connections fail.
    pub fn waypoint_problem(&self) -> Option<String> {
        let waypoint = self
            .member
            .as_ref()?
            .waypoint
            .as_ref()
            .filter(|waypoint| waypoint.route.port.targets().next().is_none())?;
        let state = if waypoint.id.is_some() { "has no ready pod" } else { "does not exist" };
        Some(format!("the waypoint {} of {} {state}", waypoint.name, self.name))
    }
}

impl Federation {
    /// The CAs of the local trust domain.
    pub fn own_bundle(&self) -> Option<&Bundle> {
        self.bundles.iter().find(|bundle| bundle.trust_domain == self.trust_domain)
    }

    pub(crate) fn revokes(&self, id: &SpiffeId) -> bool {
        let mut revoked = self
            .bundles
            .iter()
            .filter(|bundle| bundle.trust_domain == *id.trust_domain())
            .flat_map(|bundle| &bundle.revoked);
        revoked.any(|revoked| matches!(revoked, Revoked::Identity(revoked) if revoked == id))
    }
}

impl From<&GatewayConfig> for Federation {
    fn from(config: &GatewayConfig) -> Self {
        Self {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            bundles: config.bundles.values().cloned().collect(),
            clusters: config.cluster_domains.clone(),
            exports: config.ingress.iter().map(|(id, route)| (id.clone(), route.scope.clone())).collect(),
        }
    }
}

impl Route {
    /// A route without a service.
    pub fn to(targets: Vec<Target>) -> Self {
        Self {
            service: None,
            port: EgressListener::new(AppProtocol::Undeclared, targets),
            http: None,
            gateways: BTreeMap::new(),
        }
    }

    pub(crate) fn new(backend: &Backend, topology: &[Topology]) -> Self {
        let mut port = backend.preferring(backend.relevant_place(topology));
        let gateways = port
            .targets()
            .filter_map(|target| Some((target.address, target.remote.as_ref()?.gateways.clone())))
            .collect();
        port.filter_map_targets(|mut target| {
            if let (Some(remote), Via::Mtls { sni, .. }) = (target.remote.take(), &mut target.via) {
                *sni = remote.sni();
            }
            Some(target)
        });
        Self {
            service: Some((backend.id.port.service.clone(), backend.id.host().into())),
            port,
            http: None,
            gateways,
        }
    }

    /// Adds the route for HTTP. The Envoys of the waypoint get the priority and the total weight of the first local targets.
    pub(crate) fn through(self, waypoint: &Waypoint, id: &BackendId, local: &ClusterId) -> Self {
        let count = u32::try_from(waypoint.endpoints.len()).unwrap_or(u32::MAX);
        let mut http = self.clone();
        let groups = Arc::make_mut(&mut http.port.groups);
        groups.resize(groups.len().max(1), TargetGroup { targets: Vec::new() });
        let first = groups
            .iter()
            .position(|group| group.targets.iter().any(|target| target.cluster == *local))
            .unwrap_or_default();
        for (index, TargetGroup { targets }) in groups.iter_mut().enumerate() {
            let total = targets
                .extract_if(.., |target| target.cluster == *local)
                .map(|target| target.weight)
                .fold(0, u32::saturating_add);
            let envoys = waypoint.targets(service_name(id), local).filter(|_| index == first);
            targets.extend(envoys.map(|envoy| Target { weight: (total / count).max(1), ..envoy }));
        }
        groups.retain(|group| !group.targets.is_empty());
        Self { http: Some(http.into()), ..self }
    }

    /// The addresses at which a target is reachable, in the order to try them.
    pub fn addresses<'a>(&'a self, target: &'a Target) -> &'a [SocketAddr] {
        self.gateways.get(&target.address).map_or_else(|| target.addresses(), Vec::as_slice)
    }
}
