//! Waypoints, and the protocol between them and node proxies. `docs/internals/ambient.md` has the
//! paths of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::{ExpectedPeer, Via};
use agent_policy::{Authorization, Domain, PortRoute, USE_WAYPOINT};
use federation_model::{AppProtocol, ClusterId, Namespace, ServiceId, SharedMap, SpiffeId};

use crate::{Backend, BackendId, DataPlaneMode, Endpoint, Ir, Routes, Workload, WorkloadClass};

/// The port of all waypoints.
pub const PORT: u16 = 15_008;
/// The beginning of the ALPN protocol in which a waypoint names the client of routed requests:
/// `<address> <SPIFFE id>`.
pub const CLIENT_ALPN: &str = "isthmus-client ";
/// The ALPN protocol with which a waypoint lets a pod that is not its own take it for the client.
pub const OWN_IDENTITY_ALPN: &str = "isthmus-waypoint";
/// The label of a listed endpoint at which no client gains access by the identity of a waypoint.
/// Only the exporter's agent sets it.
pub const ROUTABLE_LABEL: &str = "isthmus.dev/accepts-waypoints";

/// The waypoints by the namespace and name of their Gateway.
pub type Waypoints = SharedMap<(Namespace, String), Arc<Waypoint>>;

/// The Envoys that read HTTP for ambient pods of their namespace.
#[derive(Debug, PartialEq, Eq)]
pub struct Waypoint {
    /// The name of their Deployment and service account.
    pub deployment: String,
    /// Their identity.
    pub id: SpiffeId,
    /// The ready ones.
    pub endpoints: BTreeSet<SocketAddr>,
    /// The pods that use them, by UID.
    pub pods: BTreeMap<String, Arc<Workload>>,
    /// The addresses of these pods.
    pub addresses: BTreeSet<IpAddr>,
    pub behavior: WaypointBehavior,
    /// The Services that name it by a label, also by that of their namespace.
    pub services: BTreeSet<ServiceId>,
    /// With Istio's behavior: the ports of the Services that use it, each with the class of the
    /// policies that precede its routes.
    pub routed: BTreeMap<BackendId, WorkloadClass>,
    /// With Istio's behavior: its identity in each trust domain that is an alias of the local one.
    pub equals: Vec<SpiffeId>,
}

/// Where the routes of a waypoint may lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaypointBehavior {
    /// To the pods that use the waypoint, whose node proxies trust it to name the client. Also to
    /// other clusters, which see the waypoint as the client.
    Isthmus,
    /// Also to other local pods, which see the waypoint as the client. It needs Istio's
    /// GatewayClass and semantics.
    Istio,
}

/// The waypoint through which ambient clients send their requests to a service port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutingWaypoint {
    pub waypoint: Arc<Waypoint>,
    reaches_other_clusters: bool,
}

impl RoutingWaypoint {
    /// Whether clients connect to the waypoint instead of this endpoint.
    pub fn replaces(&self, endpoint: &Endpoint, local: &ClusterId) -> bool {
        self.waypoint.behavior == WaypointBehavior::Istio
            || endpoint.cluster == *local
            || (self.reaches_other_clusters && accepts_waypoints(endpoint))
    }
}

pub(crate) fn accepts_waypoints(endpoint: &Endpoint) -> bool {
    let remote = endpoint.remote.as_ref();
    remote.is_some_and(|remote| remote.for_waypoint().is_some())
}

/// The types of the records about the client in the PROXY header of a node proxy. A record without
/// a value is absent.
#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub enum Record {
    /// Its SPIFFE id.
    Identity = 0xe0,
    /// The value of `x-forwarded-client-cert`.
    Certificate,
    /// The SNI that it has sent.
    ServerName,
    /// The DNS name of the service, for metrics.
    Service,
    /// The workloads of the pod and of the client, for metrics. `labels.lua` reads it.
    Workloads,
}

/// The SNI of both connections between the node proxy of a pod and its waypoint.
pub fn pod_name(uid: &str) -> String {
    format!("{uid}.waypoint")
}

/// The SNI of a client that wants the routes of a service port.
pub fn service_name(id: &BackendId) -> String {
    agent_data_plane::sni(id.port.port.get(), "", id.host())
}

impl Waypoint {
    /// Its ready Envoys.
    pub fn envoys(&self, sni: String, cluster: &ClusterId) -> impl Iterator<Item = Endpoint> {
        let via = Via::Mtls {
            sni,
            trust_domain: self.id.trust_domain().clone(),
            expect: ExpectedPeer::OneOf([self.id.clone()].into()),
        };
        self.endpoints
            .iter()
            .map(move |address| Endpoint::new(*address, cluster.clone(), via.clone()))
    }

    /// Whether a local endpoint lets it name the client. Any other pod takes the waypoint for the
    /// client.
    pub fn serves(&self, endpoint: &Endpoint) -> bool {
        endpoint.via != Via::Plain && self.addresses.contains(&endpoint.address.ip())
    }
}

impl Ir {
    /// The waypoint that the labels of an ambient pod name, if it exists.
    pub fn waypoint(&self, pod: &Workload) -> Option<&Arc<Waypoint>> {
        self.waypoints
            .get(&(pod.namespace.clone(), pod.labels.get(USE_WAYPOINT)?.clone()))
    }

    /// The waypoint that routes the requests of ambient clients to a service port.
    pub fn routing_waypoint(&self, id: &BackendId) -> Option<RoutingWaypoint> {
        let waypoint = self.find_routing_waypoint(id)?;
        Some(RoutingWaypoint {
            waypoint: Arc::clone(waypoint),
            reaches_other_clusters: self.reaches_other_clusters(waypoint, id),
        })
    }

    /// Whether a waypoint sends the requests for a backend to other clusters too. The client then
    /// loses its own identity, so the default class does that only where a route needs it.
    fn reaches_other_clusters(&self, waypoint: &Waypoint, id: &BackendId) -> bool {
        if waypoint.behavior == WaypointBehavior::Istio {
            return true;
        }

        let view = self.for_waypoints();
        let namespace = &id.port.service.namespace;
        let all = view.routes().iter();
        let mut own = all.filter(|(from, _)| from.port.service.namespace == *namespace);
        own.any(|(from, routes)| {
            let destinations = routes.backends_of(view.client);
            destinations.is_some_and(|destinations| from == id || destinations.contains(&id))
        })
    }

    /// Unless the waypoint follows Istio, it must serve the local endpoints of all destinations.
    /// Without routes, only HTTP/2 needs it, to balance requests between local endpoints.
    fn find_routing_waypoint(&self, id: &BackendId) -> Option<&Arc<Waypoint>> {
        if self.waypoints.is_empty() || id.domain == Domain::External {
            return None;
        }

        let namespace = &id.port.service.namespace;
        let local = self.waypoints.group(|(own, _)| own.cmp(namespace));
        let mut local = local.map(|(_, waypoint)| waypoint);
        if let Some(waypoint) = local.find(|waypoint| waypoint.routed.contains_key(id)) {
            return if self.needs_routing(waypoint, id)? {
                Some(waypoint)
            } else {
                None
            };
        }

        let view = self.for_waypoints();
        let backend = view.backend(id)?;
        let routes = view.routes().get(id);

        // The waypoint follows no route for single clients, so such a route must not decide about
        // it.
        let destinations = routes.and_then(|routes| routes.backends_of(view.client));
        let needs_routes = destinations.is_some() || self.catalog.hash_key(id).is_some();

        let app = backend.port.app;
        if app == AppProtocol::Tcp
            || backend.pod().is_some()
            || (!needs_routes && app != AppProtocol::Http2)
        {
            return None;
        }

        let has_routes = destinations.is_some();
        let mut local = Vec::new();
        let mut needs_other_clusters = false;
        for to in destinations.into_iter().flatten().chain([id]) {
            if to.domain == Domain::External
                || to.port.service.namespace != id.port.service.namespace
            {
                return None;
            }

            let port = &view.backend(to)?.port;
            let before = local.len();
            local.extend(
                port.endpoints()
                    .filter(|endpoint| endpoint.cluster == self.trust().cluster),
            );

            if local.len() == before && port.endpoints().next().is_some() {
                if !has_routes || !port.endpoints().any(accepts_waypoints) {
                    return None;
                }
                needs_other_clusters = true;
            }
        }

        if local.is_empty() && needs_other_clusters {
            return self.waypoint_without_pods(&id.port.service);
        }

        let waypoint = self.waypoint(local.first()?.workload.as_ref()?)?;
        if waypoint.behavior == WaypointBehavior::Isthmus
            && local.iter().all(|endpoint| waypoint.serves(endpoint))
        {
            Some(waypoint)
        } else {
            None
        }
    }

    /// The waypoint that a Service names. If only its pods had the label, it is any waypoint of the
    /// namespace, because each has all its routes.
    pub(crate) fn waypoint_without_pods(&self, service: &ServiceId) -> Option<&Arc<Waypoint>> {
        let all = self.waypoints.group(|(own, _)| own.cmp(&service.namespace));
        let all = all.map(|(_, waypoint)| waypoint);
        let all = Vec::from_iter(all.filter(|it| it.behavior == WaypointBehavior::Isthmus));

        if let Some(named) = all.iter().find(|it| it.services.contains(service)) {
            return Some(named);
        }
        self.catalog.get(Domain::Cluster, service)?;
        all.first().copied()
    }

    /// Whether one of Istio's waypoints has work for a port, and reaches each destination with all
    /// its local endpoints. `None` if a destination is external.
    fn needs_routing(&self, waypoint: &Waypoint, id: &BackendId) -> Option<bool> {
        let view = self.for_waypoints();
        let routes = self.own_routes(id);
        let backend = view.backend(id)?;
        let destinations = routes
            .as_ref()
            .and_then(|routes| routes.backends_of(view.client));

        let is_only_enforcer = || {
            let policies = waypoint
                .routed
                .get(id)
                .map(|class| self.policies.get(class))
                .unwrap_or_default();

            (*policies.http != Authorization::default() || !policies.authentications.is_empty())
                && backend
                    .port
                    .endpoints()
                    .any(|endpoint| endpoint.via == Via::Plain)
        };

        let has_work = destinations.is_some()
            || backend.port.app == AppProtocol::Http2
            || backend.spans_clusters
            || !backend.sources.is_empty()
            || is_only_enforcer();
        if !has_work {
            return Some(false);
        }

        for to in destinations.into_iter().flatten().chain([id]) {
            if to.domain == Domain::External {
                return None;
            }

            let backend = view.backend(to)?;
            let (usable, others): (Vec<_>, Vec<_>) = backend
                .port
                .endpoints()
                .partition(|endpoint| self.can_route(waypoint, backend, endpoint));
            if others
                .iter()
                .any(|endpoint| usable.is_empty() || endpoint.cluster == self.trust().cluster)
            {
                return Some(false);
            }
        }

        Some(true)
    }

    /// The routes of a port at one of Istio's waypoints. Those of other namespaces must not use its
    /// identity.
    pub fn own_routes(&self, id: &BackendId) -> Option<Arc<Routes>> {
        let mut routes = Arc::clone(self.for_waypoints().routes().get(id)?);
        let namespace = id.port.service.namespace.as_str();
        let is_own = |rule: &PortRoute| rule.resource.key.split('/').next() == Some(namespace);

        if !routes.aliases.is_empty() || !routes.rules.0.iter().all(is_own) {
            let routes = Arc::make_mut(&mut routes);
            routes.rules.0.retain(is_own);
            routes
                .aliases
                .retain(|alias| alias.rules.0.iter().all(is_own));
        }

        Some(routes)
    }

    /// A backend with only the endpoints to which a waypoint may send routed requests.
    pub fn routed_backend(&self, waypoint: &Waypoint, original: &Backend) -> Backend {
        let mut backend = original.clone();
        let local = &self.trust().cluster;
        let uses_remote = original.port.endpoints().any(accepts_waypoints)
            && self.reaches_other_clusters(waypoint, &original.id);

        backend.port.filter_map(|mut endpoint| {
            let is_in_reach = uses_remote || endpoint.cluster == *local;
            if !is_in_reach || !self.can_route(waypoint, original, &endpoint) {
                return None;
            }

            if let Some(remote) = endpoint
                .remote
                .as_ref()
                .and_then(|remote| remote.for_waypoint())
            {
                endpoint.address = remote.placeholder();
                endpoint.remote = Some(remote.into());
            }

            Some(endpoint)
        });

        backend.policy.tls = None;
        if uses_remote || waypoint.behavior == WaypointBehavior::Istio {
            backend.has_gateway_target = false;
        } else {
            backend.spans_clusters = false;
        }

        backend
    }

    /// A pod that takes the waypoint for the client must not treat it better than that client. A
    /// node proxy checks this for each client itself, but only by identities.
    fn can_route(&self, waypoint: &Waypoint, backend: &Backend, endpoint: &Endpoint) -> bool {
        if endpoint.cluster != self.trust().cluster {
            return accepts_waypoints(endpoint);
        }

        if waypoint.serves(endpoint) {
            return true;
        }
        let Some(pod) = &endpoint.workload else {
            return false;
        };

        if waypoint.behavior == WaypointBehavior::Isthmus
            || pod.mode == DataPlaneMode::Gateway
            || backend.policy.origination().is_some()
        {
            return false;
        }

        if pod.mode == DataPlaneMode::Outside {
            return true;
        }

        let policies = self.policies.get(&pod.class());
        let is_checked = pod.mode == DataPlaneMode::Ambient || endpoint.via == Via::Plain;
        !policies.http.reads_addresses()
            && (is_checked
                || !policies
                    .http
                    .favors(&self.trust().trust_domain, &waypoint.id, None))
    }
}
