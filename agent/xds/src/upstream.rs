//! CDS and EDS: the cluster of a backend, and its endpoints.

mod balancing;
pub(crate) mod cluster;
mod discovery;
pub(crate) mod endpoint;
pub(crate) mod external;
mod server_tls;
pub(crate) mod traffic_policy;

use std::net::SocketAddr;

use agent_data_plane::{HTTP_ALPN, ServicePortId};
use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::cluster::v3::cluster::{DiscoveryType, LbPolicy};
use agent_envoy_api::envoy::config::endpoint::v3::ClusterLoadAssignment;
use agent_ir::{Backend, BackendId, Discovery};
use agent_policy::{Domain, TlsMode};
use federation_model::AppProtocol;

use self::cluster::Path;
use super::{ingress, telemetry};
use crate::common::tls;
use crate::open_connections::calls::stat_name;
use crate::resource::{Resource, ResourceSet};

/// The kind of Envoy that uses a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientKind {
    Sidecar,
    Waypoint,
    Ingress,
    Standalone,
    /// A standalone Envoy outside of the mesh. It reads no metadata, has no traffic policy, and
    /// also ejects local endpoints.
    WithoutMesh,
}

/// A cluster, with its endpoints unless Envoy discovers them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upstream {
    pub(crate) name: String,
    pub(crate) cluster: Resource,
    pub(crate) endpoints: Option<Resource>,
}

/// The name that the routes of sidecars use for a backend.
pub(crate) fn name(id: &BackendId) -> String {
    let ServicePortId { service, port } = &id.port;
    let base = match (id.address, id.domain) {
        (Some(address), _) => SocketAddr::new(address, port.get()).to_string(),
        (None, Domain::Cluster) => format!("{port}.{}.{}", service.name, service.namespace),
        (None, _) => format!("{}:{port}", id.host()),
    };

    let base = id
        .entry_namespace
        .iter()
        .fold(base, |base, namespace| format!("{base}@{namespace}"));
    id.subset
        .iter()
        .fold(base, |base, subset| format!("{base}/{subset}"))
}

/// That name, and one for each other address: a sidecar requests a cluster by the original
/// destination of a connection.
pub(crate) fn names(Backend { id, port, .. }: &Backend) -> impl Iterator<Item = String> {
    let others = port
        .vip
        .iter()
        .filter(|address| id.subset.is_none() && Some(**address) != id.address);
    [name(id)]
        .into_iter()
        .chain(others.map(|address| SocketAddr::new(*address, id.port.port.get()).to_string()))
}

/// Whether the session affinity of a Service applies. The load balancer of a DestinationRule
/// overrides it.
pub(crate) fn has_affinity(backend: &Backend) -> bool {
    backend.port.sticky
        && backend.policy.balancing.is_none()
        && backend.id.domain != Domain::External
        && backend.discovery == Discovery::Static
}

/// The clusters of a sidecar for a backend.
pub(crate) fn for_sidecars(backend: &Backend) -> Vec<Upstream> {
    names(backend)
        .map(|name| Upstream::new(name, backend, ClientKind::Sidecar))
        .collect()
}

/// The clusters and the endpoints.
pub(crate) fn by_type<'a>(all: impl Iterator<Item = &'a Upstream> + Clone) -> [ResourceSet; 2] {
    let clusters = all
        .clone()
        .map(|one| (one.name.clone(), one.cluster.clone()));
    [
        clusters.collect(),
        all.filter_map(|one| Some((one.name.clone(), one.endpoints.clone()?)))
            .collect(),
    ]
}

impl Upstream {
    /// A cluster that needs no EDS.
    pub(crate) fn inline(cluster: &Cluster) -> Self {
        Self {
            name: cluster.name.clone(),
            cluster: Resource::new(cluster),
            endpoints: None,
        }
    }

    /// Envoy closes connections to it. It would ask the agent for a missing cluster.
    pub(crate) fn without_endpoints(name: &str) -> Self {
        let mut cluster = cluster::base(name.to_owned(), DiscoveryType::Static);
        cluster.load_assignment = Some(ClusterLoadAssignment {
            cluster_name: name.to_owned(),
            ..Default::default()
        });
        Self::inline(&cluster)
    }

    pub(crate) fn new(name: String, backend: &Backend, proxy: ClientKind) -> Self {
        let port = &backend.port;
        let cluster = of_backend(name.clone(), backend, proxy);

        let endpoints = match backend.discovery {
            Discovery::Static if proxy == ClientKind::WithoutMesh => {
                Some(Resource::new(&endpoint::assignment(name.clone(), port)))
            }
            Discovery::Static => Some(Resource::new(&endpoint::of_backend(
                name.clone(),
                backend,
                None,
            ))),
            _ => None,
        };

        Self {
            name,
            cluster: Resource::new(&cluster),
            endpoints,
        }
    }
}

/// The cluster `name` for a backend.
fn of_backend(name: String, backend: &Backend, proxy: ClientKind) -> Cluster {
    let Backend {
        id, port, policy, ..
    } = backend;

    let alpn = alpn(backend, proxy);
    let path = Path::new(backend, alpn);
    let mut cluster = cluster::service(name, port, path, alpn);

    // The first priority of a sidecar has only the endpoint of its session. A hash would keep
    // retries in that priority.
    if proxy == ClientKind::Sidecar && has_affinity(backend) {
        cluster.lb_policy = LbPolicy::RoundRobin.into();
    }

    // While its replacement waits for the bundle of a trust domain, a cluster already gets the new
    // endpoints, and uses its default socket for them. That socket costs memory, so a cluster with
    // only local plaintext endpoints keeps plaintext for that moment.
    if backend.spans_clusters || port.endpoints().next().is_none() {
        cluster
            .transport_socket
            .get_or_insert_with(tls::to_no_server);
    }

    // Envoy ends this name at the first dot.
    cluster.alt_stat_name = match id.domain {
        Domain::Clusterset => stat_name(&id.port, port.active.as_ref()),
        Domain::Cluster => format!("local/{}", stat_name(&id.port, port.active.as_ref())),
        Domain::External => format!("external/{}:{}", id.host().replace('.', "_"), id.port.port),
    };

    if proxy != ClientKind::WithoutMesh {
        cluster.metadata = Some(telemetry::service_metadata(&id.host()));
        traffic_policy::apply(backend, path, &mut cluster);
    }

    cluster.per_connection_buffer_limit_bytes =
        (proxy == ClientKind::Ingress).then_some(ingress::BUFFER_LIMIT);

    let origination = match (&backend.tls, &policy.tls) {
        (Some(tls), _) => Some(ingress::tls::to_backend(tls, port.app)),
        (None, Some(TlsMode::Server(tls))) => Some(server_tls::socket(tls, backend)),
        _ => None,
    };

    if origination.is_some() {
        let mut sockets = cluster.transport_socket_matches.iter_mut();
        if let Some(plaintext) = sockets.find(|socket| socket.name == tls::PLAIN) {
            plaintext.transport_socket = origination;
        }
    } else if matches!(proxy, ClientKind::Sidecar | ClientKind::Waypoint)
        && port.app == AppProtocol::Http
        && id.domain != Domain::External
    {
        // Requests keep their version: many ports with the name `http` also serve gRPC.
        let limits = policy.limits.clone().unwrap_or_default();
        cluster.typed_extension_protocol_options =
            cluster::protocol(AppProtocol::Undeclared, path, &limits);
    }

    discovery::apply(backend, &mut cluster);
    if let Some(version) = policy.proxy_protocol
        && proxy != ClientKind::WithoutMesh
    {
        traffic_policy::send_proxy_header(version, path, &mut cluster);
    }

    cluster
}

/// Tells the sidecar of an endpoint that it gets HTTP.
fn alpn(backend: &Backend, proxy: ClientKind) -> &'static [&'static str] {
    match (backend.port.app, backend.id.domain) {
        _ if matches!(proxy, ClientKind::Standalone | ClientKind::WithoutMesh) => {
            &tls::ALPN_UPSTREAM
        }
        (AppProtocol::Http, _) => &["http/1.1", "istio"],
        (AppProtocol::Http2, _) => &["h2", "istio"],
        // Envoy names the detected version itself.
        (AppProtocol::Undeclared, Domain::Cluster) if !backend.spans_clusters => &[],
        // East-west gateways require a protocol of the mesh. The filter chain for TCP replaces this
        // list.
        (AppProtocol::Undeclared, Domain::Cluster | Domain::Clusterset) => &[HTTP_ALPN, "istio"],
        _ => &tls::ALPN_UPSTREAM,
    }
}
