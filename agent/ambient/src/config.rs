//! The configuration of a node proxy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::{PortSet, range_of};
use agent_data_plane::{Target, Via};
use agent_ir::{POD_HOST, PodNetwork};
use federation_model::{AppProtocol, ClusterId, SpiffeId};
use serde::{Deserialize, Serialize};

use crate::{DatagramPolicy, Federation, Member, Route};

/// All services and peers of the cluster, and the pods of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeConfig {
    /// `None` before the first update.
    pub federation: Option<Arc<Federation>>,
    /// Service ports by cluster IP or VIP.
    pub routes: BTreeMap<SocketAddr, Arc<Route>>,
    /// The class of each pod (`namespace/name`) that has routes of its own.
    pub classes: BTreeMap<String, Arc<str>>,
    /// The routes that differ for a class of clients.
    pub class_routes: BTreeMap<(Arc<str>, SocketAddr), Arc<Route>>,
    /// The pods that accept mTLS.
    pub peers: BTreeMap<IpAddr, Peer>,
    /// The pods of the node by UID.
    pub pods: BTreeMap<String, Arc<PodConfig>>,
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
    /// `None` without a sidecar.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub datagram_policy: Option<DatagramPolicy>,
}

impl NodeConfig {
    /// The route from the pod `namespace/name` to a destination. `None`: the destination is outside
    /// of the mesh.
    pub fn route(&self, client: &str, destination: SocketAddr) -> Option<Arc<Route>> {
        let own = self
            .classes
            .get(client)
            .and_then(|class| self.class_routes.get(&(Arc::clone(class), destination)));
        if let Some(route) = own.or_else(|| self.routes.get(&destination)) {
            return Some(Arc::clone(route));
        }

        let peer = self
            .peers
            .get(&destination.ip())
            .filter(|peer| peer.mtls.contains(destination.port()))?;

        let via = Via::sidecar(destination.port(), POD_HOST, [peer.id.clone()]);
        let target = Target::new(
            destination,
            self.federation.as_ref()?.trust.cluster.clone(),
            via,
        );
        Some(Route::to(vec![target]).into())
    }

    /// Whether a pod may connect to an address without a [route](Self::route). As with a sidecar,
    /// `REGISTRY_ONLY` leaves the ranges around the pods with a proxy open.
    pub fn allows_unrouted(&self, client: &Member, destination: IpAddr) -> bool {
        if !client.is_registry_only {
            return true;
        }

        let range = range_of(destination);
        let next_peer = self.peers.range(range.0..).next();
        next_peer.is_some_and(|(peer, _)| range_of(*peer) == range)
    }

    /// The destinations that have no target for any client.
    pub fn without_endpoints(&self) -> BTreeSet<SocketAddr> {
        let is_empty =
            |route: &Route| route.http.is_none() && route.port.targets().next().is_none();
        let empty = self.routes.iter().filter(|(_, route)| is_empty(route));
        let mut addresses: BTreeSet<_> = empty.map(|(address, _)| *address).collect();

        for ((_, address), route) in &self.class_routes {
            if !is_empty(route) {
                addresses.remove(address);
            }
        }

        addresses
    }

    /// The active cluster of each destination that fails over manually.
    pub fn active_clusters(&self) -> BTreeMap<SocketAddr, ClusterId> {
        let local = self.federation.as_ref().map(|it| &it.trust.cluster);

        let mut clusters = BTreeMap::new();
        for (address, route) in &self.routes {
            let active = if route.is_active {
                local
            } else {
                route.port.active_cluster.as_ref()
            };
            clusters.extend(active.map(|cluster| (*address, cluster.clone())));
        }
        clusters
    }

    /// Whether the proxy of the client must detect HTTP, because a sidecar selects its filters
    /// before it decrypts a connection.
    pub fn needs_detection(&self, route: &Route) -> bool {
        let ignores_http = |target: &Target| {
            self.peers
                .get(&target.address.ip())
                .is_some_and(|peer| !peer.reads_http)
        };

        route.port.app == AppProtocol::Undeclared
            && (route.http.is_some()
                || route
                    .port
                    .targets()
                    .any(|target| target.via.reaches_workload() && !ignores_http(target)))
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

        let state = if waypoint.id.is_some() {
            "has no ready pod"
        } else {
            "does not exist"
        };

        Some(format!(
            "the waypoint {} of {} {state}",
            waypoint.name, self.name
        ))
    }
}
