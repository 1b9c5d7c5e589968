//! Waypoints, and the protocol between them and node proxies. `docs/internals/ambient.md` has the
//! paths of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::{ExpectedPeer, Via};
use agent_policy::{Authorization, Domain, PortRoute, USE_WAYPOINT};
use federation_model::{AppProtocol, ClusterId, Namespace, SharedMap, SpiffeId};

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
    /// With Istio's behavior: the ports of the Services that use it, each with the class of the
    /// policies that precede its routes.
    pub routed: BTreeMap<BackendId, WorkloadClass>,
    /// With Istio's behavior: its identity in each trust domain that is an alias of the local one.
    pub equals: Vec<SpiffeId>,
}

/// Where the routes of a waypoint may lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaypointBehavior {
    /// Only to the pods that use the waypoint. Their node proxies trust it to name the client.
    Isthmus,
    /// Also to other pods and clusters, which see the waypoint as the client. It needs Istio's
    /// GatewayClass and semantics.
    Istio,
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

    /// The waypoint that routes the requests of ambient clients to a service port. Unless it
    /// follows Istio, it must serve the local endpoints of all destinations, and there must be one.
    /// Without routes, only HTTP/2 needs it, to balance requests.
    pub fn routing_waypoint(&self, id: &BackendId) -> Option<&Arc<Waypoint>> {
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

        let mut local = Vec::new();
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
                return None;
            }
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
        backend.port.filter_map(|mut endpoint| {
            if !self.can_route(waypoint, original, &endpoint) {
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
        match waypoint.behavior {
            WaypointBehavior::Isthmus => backend.spans_clusters = false,
            WaypointBehavior::Istio => backend.has_gateway_target = false,
        }

        backend
    }

    /// A pod that takes the waypoint for the client must not treat it better than that client. A
    /// node proxy checks this for each client itself, but only by identities.
    fn can_route(&self, waypoint: &Waypoint, backend: &Backend, endpoint: &Endpoint) -> bool {
        if endpoint.cluster != self.trust().cluster {
            return waypoint.behavior == WaypointBehavior::Istio
                && endpoint
                    .remote
                    .as_ref()
                    .is_some_and(|remote| remote.for_waypoint().is_some());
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
