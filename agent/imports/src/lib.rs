//! From the federation's view and this cluster's exports to the desired state of the data plane.
//!
//! This cluster's own exports are taken from the local view, which is newer than the federation's
//! copy. An export is used only after the federation has accepted it: before that it has no VIP and
//! no rank among the exporters.

pub mod budget;
mod capacity;
mod context;
mod dns;
mod drains;
mod exported_ports;
mod imported_ports;
mod paths;
mod planner;
pub mod pod_access;
pub mod policy;
mod remote_endpoints;
mod service;
mod service_plan;
mod services;
mod targets;
pub mod vip_view;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_exports::local::LocalView;
use agent_ir::dns::DnsTable;
use agent_ir::{ClusterLocality, Clusterset};
use federation_model::capacity::ClientLoads;
use federation_model::{
    Bundle, ClusterId, FailoverInputs, FederationView, Namespace, ServiceId, TrustDomain,
    UnixMillis,
};

pub use self::capacity::CapacityUse;
use self::pod_access::{DirectEndpoints, PodAccess, RemoteTargets};
pub use self::services::{ImportedService, imports};
pub use paths::LocalPaths;
pub use planner::ImportPlanner;
pub use vip_view::VipView;

/// The desired state of one cluster's data plane.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredState {
    /// The records of the DNS server. The pointer stays the same while no record changes.
    pub dns: Arc<DnsTable>,
    /// Trust domains, exports and imports.
    pub clusterset: Clusterset,
    /// The endpoints that derived Services list instead of the gateways.
    pub direct: DirectEndpoints,
    pub remote: RemoteTargets,
    /// The imported services for which an exporter declares a capacity.
    pub capacities: BTreeMap<ServiceId, CapacityUse>,
    /// When to plan again without new input: a recovering cluster then gets more traffic.
    pub next_change_at: Option<UnixMillis>,
}

/// Settings of this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanConfig {
    pub cluster: ClusterId,
    /// The trust domain of its workloads and gateways.
    pub trust_domain: TrustDomain,
    /// The CA certificates of that domain, as this cluster holds them. They replace the
    /// federation's copy; only the list of revoked identities is taken from the federation.
    pub bundle: Option<Bundle>,
    /// The VIPs in this cluster.
    pub vip_view: VipView,
    /// The port on the gateways' own addresses for each imported port; a missing entry has no
    /// listener yet. `None` if the gateways listen on the VIPs.
    pub listen_ports: Option<Arc<BTreeMap<ServicePortId, NonZeroU16>>>,
    /// The namespaces of this cluster. Names of services in other namespaces do not resolve,
    /// because Kubernetes cannot have a ServiceImport there. `None` if clients reach all services.
    pub namespaces: Option<Arc<BTreeSet<Namespace>>>,
    /// How pods without a proxy reach imports. The default is for clusters without derived
    /// Services.
    pub pod_access: PodAccess,
    /// Its internal addresses, and whether it uses an HTTP proxy.
    pub paths: LocalPaths,
}

/// Gateways by their cluster and address. Any cluster can register any address, so an address alone
/// is ambiguous.
pub type UnreachableGateways = BTreeSet<(ClusterId, SocketAddr)>;

/// What failover depends on, besides the state of the other clusters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailoverContext {
    /// Measured links and failover policies of this cluster.
    pub inputs: Arc<FailoverInputs>,
    /// Gateways whose last probe failed. They are tried last.
    pub unreachable: UnreachableGateways,
    /// Whether no server has confirmed the view for some seconds.
    pub is_disconnected: bool,
    /// See [`agent_data_plane::ActiveExports::awaits_peers`].
    pub awaits_peers: bool,
    /// The demand of this cluster's clients, and its room in the exporters.
    pub loads: Arc<ClientLoads>,
    /// The clusterset's time.
    pub now: UnixMillis,
}

/// Computes the desired state. For repeated calls use a [`ImportPlanner`], which caches.
pub fn plan(
    view: &FederationView,
    local: &LocalView,
    config: &PlanConfig,
    failover: &FailoverContext,
) -> DesiredState {
    ImportPlanner::default().plan(view, local, config, failover)
}

/// The cluster of each trust domain. This cluster's own domain comes from its configuration.
fn cluster_domains(view: &FederationView, config: &PlanConfig) -> BTreeMap<TrustDomain, ClusterId> {
    let others = view.clusters.values().filter(|c| c.id != config.cluster);
    let mut domains: BTreeMap<_, _> = others
        .map(|c| (c.trust_domain.clone(), c.id.clone()))
        .collect();
    domains.insert(config.trust_domain.clone(), config.cluster.clone());
    domains
}

fn localities(view: &FederationView) -> BTreeMap<ClusterId, ClusterLocality> {
    let mut localities = BTreeMap::new();
    for cluster in view.clusters.values() {
        let locality = ClusterLocality {
            network: cluster.network.clone(),
            region: cluster.region.clone(),
            zone: cluster.zone.clone(),
        };
        localities.insert(cluster.id.clone(), locality);
    }

    localities
}

/// The bundles of the clusters' trust domains and of federated domains. Other CAs are not trusted
/// in the data plane. Peers of a federated domain are authenticated but may connect to nothing,
/// because exports are open to clusters.
fn bundles(
    view: &FederationView,
    config: &PlanConfig,
    domains: &BTreeMap<TrustDomain, ClusterId>,
) -> BTreeMap<TrustDomain, Bundle> {
    let mut bundles = BTreeMap::new();
    for (domain, bundle) in view.bundles.iter() {
        let is_known = domains.contains_key(domain) || bundle.federated;
        if is_known && bundle.trust_domain == *domain {
            bundles.insert(domain.clone(), bundle.clone());
        }
    }

    if let Some(own) = &config.bundle
        && own.trust_domain == config.trust_domain
    {
        let revoked = bundles
            .remove(&config.trust_domain)
            .map(|bundle| bundle.revoked)
            .unwrap_or_default();

        bundles.insert(
            config.trust_domain.clone(),
            Bundle {
                revoked,
                ..own.clone()
            },
        );
    }

    // These fields do not affect which certificates are trusted.
    for bundle in bundles.values_mut() {
        bundle.incoming = None;
        bundle.rotation = None;
        bundle.federated = false;
    }

    bundles
}

#[cfg(test)]
mod tests;
