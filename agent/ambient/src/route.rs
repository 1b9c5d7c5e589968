//! Where a node proxy connects to for one destination address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::{EgressListener, Target};
use agent_ir::waypoint::{RoutingWaypoint, service_name};
use agent_ir::{AmbientRouting, Backend, BackendId, Endpoint, PortEndpoints, Priority, Topology};
use federation_model::{AppProtocol, ClusterId, ServiceId};
use serde::{Deserialize, Serialize};

/// The targets for one destination address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The service with its DNS name. `None` for the address of a pod.
    pub service: Option<(ServiceId, Arc<str>)>,
    /// The targets by priority.
    pub port: EgressListener,
    /// The route for HTTP connections, if a waypoint replaces some targets, or they must not skip it.
    pub http: Option<Arc<Self>>,
    /// Whether the local cluster is the active cluster of the service. Release 0.5 has only this
    /// field, and not [`EgressListener::active_cluster`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_active: bool,
    /// Whether changes of a list of remote endpoints do not arrive at present.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_outdated_endpoints: bool,
    /// The east-west gateways of remote endpoints, by the placeholder address of their target.
    pub(crate) gateways: BTreeMap<SocketAddr, Vec<SocketAddr>>,
}

impl Route {
    /// A route without a service.
    pub fn to(targets: Vec<Target>) -> Self {
        let port = EgressListener::new(AppProtocol::Undeclared, targets);
        Self {
            service: None,
            port,
            http: None,
            is_active: false,
            has_outdated_endpoints: false,
            gateways: BTreeMap::new(),
        }
    }

    /// The route of clients at a [place](Backend::relevant_place) in the cluster `local`.
    pub(crate) fn new(
        backend: &Backend,
        routing: &AmbientRouting,
        place: Option<&Topology>,
        local: &ClusterId,
    ) -> Self {
        let gateways = |endpoint: &Endpoint| {
            Some((endpoint.address, endpoint.remote.as_ref()?.gateways.clone()))
        };

        let encode = |port: &PortEndpoints| Self {
            service: Some((backend.id.port.service.clone(), backend.id.host().into())),
            port: port.into(),
            http: None,
            is_active: port.active.as_ref().is_some_and(|it| it.cluster == *local),
            has_outdated_endpoints: port.endpoints().any(Endpoint::is_outdated),
            gateways: port.endpoints().filter_map(gateways).collect(),
        };

        let mut port = backend.preferring(place);
        // A node proxy cannot originate TLS, and must not send plaintext instead.
        if backend.policy.origination().is_some() {
            port.priorities = Arc::default();
        }

        let http = http_endpoints(routing, &port, &backend.id, local);
        Self {
            http: http.map(|http| encode(&http).into()),
            ..encode(&port)
        }
    }

    /// The addresses at which a target is reachable, in the order to try them.
    pub fn addresses<'a>(&'a self, target: &'a Target) -> &'a [SocketAddr] {
        self.gateways
            .get(&target.address)
            .map_or_else(|| std::slice::from_ref(&target.address), Vec::as_slice)
    }
}

/// `None` if HTTP connections have the same endpoints as all others.
fn http_endpoints(
    routing: &AmbientRouting,
    port: &PortEndpoints,
    id: &BackendId,
    local: &ClusterId,
) -> Option<PortEndpoints> {
    let waypoint = routing.waypoint.as_ref();
    let routed = waypoint.map(|waypoint| through(waypoint, port.clone(), id, local));

    let is_remote = |endpoint: &Endpoint| endpoint.cluster != *local;
    if routing.required_route.is_none() || !port.endpoints().any(is_remote) {
        return routed;
    }

    let mut http = routed.unwrap_or_else(|| port.clone());
    http.filter_map(|endpoint| Some(endpoint).filter(|it| !is_remote(it)));
    Some(http)
}

/// Replaces the endpoints that the waypoint can reach. Its Envoys get the priority and the total
/// weight of the first ones.
fn through(
    routing: &RoutingWaypoint,
    mut port: PortEndpoints,
    id: &BackendId,
    local: &ClusterId,
) -> PortEndpoints {
    let waypoint = &routing.waypoint;
    let count = u32::try_from(waypoint.endpoints.len()).unwrap_or(u32::MAX);
    let is_replaced = |endpoint: &Endpoint| routing.replaces(endpoint, local);
    let priorities = Arc::make_mut(&mut port.priorities);
    if priorities.is_empty() {
        priorities.push(Priority::default());
    }

    let first = priorities
        .iter()
        .position(|priority| priority.endpoints.iter().any(is_replaced))
        .unwrap_or_default();

    for (index, Priority { endpoints }) in priorities.iter_mut().enumerate() {
        let removed = endpoints.extract_if(.., |endpoint| is_replaced(endpoint));
        let total = removed
            .map(|endpoint| endpoint.weight)
            .fold(0, u32::saturating_add);

        if index == first {
            // Dividing a small total between the Envoys would change the share of the other
            // clusters.
            let scale = if endpoints.is_empty() {
                1
            } else {
                count.max(1)
            };

            endpoints
                .iter_mut()
                .for_each(|remote| remote.weight = remote.weight.saturating_mul(scale));
            let weight = (total.saturating_mul(scale) / count.max(1)).max(1);
            let envoys = waypoint.envoys(service_name(id), local);
            endpoints.extend(envoys.map(|envoy| Endpoint { weight, ..envoy }));
        }
    }

    priorities.retain(|priority| !priority.endpoints.is_empty());
    port
}
