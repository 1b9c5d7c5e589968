//! Waypoints, and the protocol between them and node proxies. `docs/design/waypoints.md` has the paths of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::SidecarPod;
use agent_data_plane::{ExpectedPeer, Target, Via};
use agent_policy::{Client, PortRoute, USE_WAYPOINT};
use federation_model::{AppProtocol, ClusterId, Namespace, SpiffeId};

use crate::{Backend, BackendId, Ir, Routes};

/// The port of all waypoints.
pub const PORT: u16 = 15_008;
/// The beginning of the ALPN protocol in which a waypoint names the client of routed requests: `<address> <SPIFFE id>`.
pub const CLIENT_ALPN: &str = "isthmus-client ";

/// The waypoints by the namespace and name of their Gateway.
pub type Waypoints = BTreeMap<(Namespace, String), Arc<Waypoint>>;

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
    pub pods: BTreeMap<String, Arc<SidecarPod>>,
    /// The addresses of these pods.
    pub addresses: BTreeSet<IpAddr>,
}

/// The types of the records about the client in the PROXY header of a node proxy. A record without a value is absent.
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
    format!("outbound_.{}_._.{}", id.port.port, id.host())
}

/// The routes that a waypoint follows: those that do not depend on the client.
pub fn applicable(routes: &Routes) -> impl Fn(&PortRoute) -> bool {
    routes.rules.applicable(Client::UNKNOWN)
}

impl Waypoint {
    /// Its ready Envoys.
    pub fn targets(&self, sni: String, cluster: &ClusterId) -> impl Iterator<Item = Target> {
        let via = Via::Mtls {
            sni,
            trust_domain: self.id.trust_domain().clone(),
            expect: ExpectedPeer::OneOf([self.id.clone()].into()),
        };
        self.endpoints.iter().map(move |address| Target::new(*address, cluster.clone(), via.clone()))
    }

    /// Whether it can route to a local target. Any other pod would take the waypoint for the client.
    pub fn serves(&self, target: &Target) -> bool {
        target.via != Via::Plain && self.addresses.contains(&target.address.ip())
    }
}

impl Ir {
    /// The waypoint that the labels of an ambient pod name, if it exists.
    pub fn waypoint(
        &self,
        namespace: &Namespace,
        labels: &BTreeMap<String, String>,
    ) -> Option<&Arc<Waypoint>> {
        self.waypoints.get(&(namespace.clone(), labels.get(USE_WAYPOINT)?.clone()))
    }

    /// The waypoint that routes the requests of ambient clients to a service port. It must serve the local endpoints of all destinations, and
    /// there must be one. Without routes, only HTTP/2 needs it, to balance requests.
    pub fn routing_waypoint(&self, backend: &Backend) -> Option<&Arc<Waypoint>> {
        let namespace = &backend.id.port.service.namespace;
        let (routes, app) = (self.routes.get(&backend.id), backend.port.app);
        if self.waypoints.is_empty()
            || app == AppProtocol::Tcp
            || backend.pod().is_some()
            || (routes.is_none() && app != AppProtocol::Http2)
        {
            return None;
        }
        let mut local = Vec::new();
        for id in routes.iter().flat_map(|routes| routes.destinations.values().flatten()).chain([&backend.id])
        {
            let (port, before) = (
                &self.backends.get(id).filter(|_| id.port.service.namespace == *namespace)?.port,
                local.len(),
            );
            local.extend(port.targets().filter(|target| target.cluster == self.federation.cluster));
            if local.len() == before && port.targets().next().is_some() {
                return None;
            }
        }
        let waypoint = self.waypoint(namespace, &self.pods.get(&local.first()?.address.ip())?.labels)?;
        local.iter().all(|target| waypoint.serves(target)).then_some(waypoint)
    }
}
