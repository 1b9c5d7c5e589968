//! Builds the xDS resources of one Envoy from the gateway configuration. Pure.
//!
//! Reading order: [`tls`] (mTLS settings) → [`cluster`] and [`endpoint`] → [`route`] → [`listener`] and [`inbound`] →
//! [`secret`] → [`SharedBuilder`] (caches the resources that all Envoys share). For sidecars: [`capture`] and
//! `inbound_capture`, with the filters of `access` → [`MeshBuilder`] → `external` (hosts outside of the clusterset). For Gateways:
//! `ingress`.

mod access;
pub mod capture;
pub mod cluster;
mod destination;
pub mod endpoint;
mod external;
pub(crate) mod filter_state;
mod http;
mod http_rules;
pub mod inbound;
pub(crate) mod inbound_capture;
mod ingress;
pub mod listener;
mod matcher;
mod mesh;
mod messages;
mod pod_destinations;
pub mod route;
pub mod secret;
mod server_tls;
mod shared;
pub mod tls;
mod traffic_policy;

use std::sync::Arc;

use agent_policy::Client;
use federation_model::data_plane::GatewayConfig;

pub use external::Scope;
pub use mesh::{Endpoints, Mesh, MeshBuilder, MeshConfig};
pub use pod_destinations::PodDestinations;
pub use shared::{Shared, SharedBuilder};

use super::node::NodeInfo;
use super::resource::{ByName, Resource, ResourceType, Resources, Snapshot};

/// What differs between sidecars.
#[derive(Debug)]
pub struct Sidecar<'a> {
    /// The listener for connections to the pod.
    pub inbound: Resource,
    /// The endpoints that depend on where it runs.
    pub nearby: ByName,
    /// Whether the pod has an IPv6 address.
    pub ipv6: bool,
    /// Its certificate.
    pub secrets: &'a ByName,
    /// Its namespace and labels, for rules about clients.
    pub client: Client<'a>,
    /// What only some sidecars get.
    pub scope: Option<&'a Scope>,
    /// The filters that authorize its clients.
    pub filters: ByName,
}

/// Combines the resources of all sidecars, built from the same `config` and `mesh_config`, with those of one.
pub fn sidecar_snapshot(
    (sequence, config): (u64, &GatewayConfig),
    mesh_config: &MeshConfig,
    shared: &Shared,
    mesh: &Mesh,
    destinations: &mut PodDestinations,
    sidecar: Sidecar<'_>,
) -> Snapshot {
    let Sidecar { inbound, ipv6, secrets, client, scope, nearby, filters } = sidecar;
    let (mut clusters, mut endpoints) = destinations.resources(&config.cluster, mesh_config, mesh);
    if let Some(scope) = scope {
        clusters.extend(scope.clusters.clone());
        endpoints.extend(scope.endpoints.clone());
    }
    let outbound = scope.map_or_else(|| mesh.outbound(ipv6), |scope| scope.listeners(ipv6));
    endpoints.extend(nearby);
    let types = [
        (ResourceType::Cluster, mesh.clusters.with_requested(clusters)),
        (ResourceType::Endpoint, mesh.endpoints.with_requested(endpoints)),
        (ResourceType::Listener, outbound.with_own([(inbound_capture::LISTENER.to_owned(), inbound)].into())),
        (ResourceType::Extension, Resources::default().with_own(filters)),
        (ResourceType::Route, mesh.routes.clone()),
        (ResourceType::VirtualHost, mesh.virtual_hosts(client, scope)),
        (ResourceType::Secret, shared.validation_contexts.with_own(secrets.clone())),
    ];
    Snapshot::new(sequence, types)
}

/// Combines the resources of an Envoy that belongs to a Gateway. `account` is its service account (`namespace/name`), `secrets` are
/// its certificate, and `access` says who may call it.
pub fn ingress_snapshot(
    sequence: u64,
    shared: &Shared,
    mesh: &Mesh,
    account: &str,
    ipv6: bool,
    (secrets, access): (&ByName, &ByName),
) -> Snapshot {
    // Without a Gateway, Envoy gets empty lists.
    let ingress = mesh.ingresses.get(account).map(Arc::as_ref).cloned().unwrap_or_default();
    let [ipv4_only, dual_stack] = ingress.listeners;
    let own = secrets.clone().into_iter().chain(ingress.certificates).collect();
    let [clusters, endpoints] = mesh.authorizers();
    let types = [
        (ResourceType::Cluster, ingress.clusters.with_own(clusters)),
        (ResourceType::Endpoint, ingress.endpoints.with_own(endpoints)),
        (ResourceType::Listener, if ipv6 { dual_stack } else { ipv4_only }),
        (ResourceType::Extension, ingress.extensions.with_own(access.clone())),
        (ResourceType::Route, ingress.routes),
        (ResourceType::Secret, shared.validation_contexts.with_own(own)),
    ];
    Snapshot::new(sequence, types)
}

/// Combines the `shared` resources, built from the same `config`, with those of one Envoy. `secrets` are its certificate.
pub fn snapshot(
    sequence: u64,
    config: &GatewayConfig,
    shared: &Shared,
    node: &NodeInfo,
    secrets: &ByName,
) -> Snapshot {
    let mut clusters = ByName::new();
    let mut listeners = ByName::new();
    for inbound in &node.meta.inbound {
        let listener = inbound::listener(config, inbound);
        listeners.insert(listener.name.clone(), Resource::new(&listener));
        let cluster = inbound::cluster(inbound);
        clusters.insert(cluster.name.clone(), Resource::new(&cluster));
    }
    let mut routes = Resources::shared(ByName::new());
    if let Some(address) = node.meta.outbound {
        listeners
            .insert(listener::OUTBOUND_HTTP.to_owned(), Resource::new(&listener::outbound_http(address)));
        routes = shared.routes.clone();
    }
    let types = [
        (ResourceType::Cluster, shared.clusters.with_own(clusters)),
        (ResourceType::Endpoint, shared.endpoints.clone()),
        (ResourceType::Listener, shared.listeners(node.meta.bind_vips).with_own(listeners)),
        (ResourceType::Route, routes),
        (ResourceType::Secret, shared.validation_contexts.with_own(secrets.clone())),
    ];
    Snapshot::new(sequence, types)
}

#[cfg(test)]
mod tests;
