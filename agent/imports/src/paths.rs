//! The addresses at which this cluster reaches each other one, and the part of its gateways in
//! reverse sessions.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::{GatewayPaths, ReverseCluster};
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::endpoint_list::stable_hash;
use federation_model::{Cluster, ClusterId, FederationView, Gateway, Path, SharedMap};

/// Maximum number of addresses of one relay for one exporter. Each of them costs probes.
pub(crate) const MAX_RELAY_ADDRESSES: usize = 4;

/// How the local cluster connects, besides what it publishes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalPaths {
    /// The internal listeners of its ready gateways.
    pub internal_addresses: BTreeSet<SocketAddr>,
    /// Whether its gateways connect through an HTTP proxy. Its other proxies then connect through
    /// the gateways.
    pub uses_http_proxy: bool,
}

/// Addresses with their weights. That of a drained gateway is 0.
pub(crate) type Weights = BTreeMap<SocketAddr, u32>;

/// The addresses of each path to one cluster. No address belongs to two paths, and there are
/// at most [`MAX_GATEWAYS`].
pub(crate) type AddressesByPath = BTreeMap<Path, Weights>;

impl LocalPaths {
    pub(crate) fn weights(&self) -> Weights {
        self.internal_addresses
            .iter()
            .take(MAX_GATEWAYS)
            .map(|address| (*address, 1))
            .collect()
    }
}

/// The addresses for each other cluster.
pub(crate) fn addresses(
    clusters: &SharedMap<ClusterId, Cluster>,
    id: &ClusterId,
    local: &LocalPaths,
) -> BTreeMap<ClusterId, AddressesByPath> {
    let of_cluster = |other: &Cluster| match clusters.get(id) {
        Some(own) => by_path(other, own, clusters, local),
        None => [(Path::Direct, weights(other, &other.gateways))].into(),
    };

    clusters
        .values()
        .filter(|other| other.id != *id)
        .map(|other| (other.id.clone(), of_cluster(other)))
        .collect()
}

fn by_path(
    other: &Cluster,
    own: &Cluster,
    clusters: &SharedMap<ClusterId, Cluster>,
    local: &LocalPaths,
) -> AddressesByPath {
    let paths = other.paths_from(own, clusters);
    let reserved = paths.iter().filter_map(Path::relay).count() * MAX_RELAY_ADDRESSES;
    let mut seen = BTreeSet::new();

    let with_addresses = |path: Path| {
        let mut all = match &path {
            Path::Direct => dialed(other, own),
            Path::Reverse => local.weights(),
            Path::Relay(relay) => clusters
                .get(relay)
                .map(|relay| dialed(relay, own))
                .unwrap_or_default(),
        };

        all.retain(|address, _| !seen.contains(address));
        let limit = if path.relay().is_some() {
            MAX_RELAY_ADDRESSES
        } else {
            MAX_GATEWAYS - reserved
        };

        let kept = sample(all, limit, [&own.id, &other.id]);
        seen.extend(kept.keys().copied());
        (path, kept)
    };

    paths.into_iter().map(with_addresses).collect()
}

/// The gateways of `cluster` that `caller` connects to.
fn dialed(cluster: &Cluster, caller: &Cluster) -> Weights {
    weights(cluster, cluster.gateways_for(caller).unwrap_or_default())
}

fn weights(cluster: &Cluster, gateways: &[Gateway]) -> Weights {
    let mut all: Weights = gateways
        .iter()
        .take(MAX_GATEWAYS)
        .map(|gateway| (gateway.address, 0))
        .collect();
    all.extend(cluster.gateway_weights(gateways));
    all
}

/// At most `limit` addresses, drained ones last. Each pair of clusters keeps other ones.
fn sample(all: Weights, limit: usize, [caller, exporter]: [&ClusterId; 2]) -> Weights {
    if all.len() <= limit {
        return all;
    }

    let mut all = Vec::from_iter(all);
    all.sort_by_cached_key(|(address, weight)| {
        (
            *weight == 0,
            stable_hash(&[caller.as_str(), exporter.as_str(), &address.to_string()]),
        )
    });
    all.into_iter().take(limit).collect()
}

/// The addresses that the gateways probe, and their part in the paths.
///
/// They probe through a relay only the clusters that export to this one. Otherwise, the load of the
/// relay would grow with the square of the number of its clusters.
pub(crate) fn for_gateways(
    view: &FederationView,
    id: &ClusterId,
    addresses: &BTreeMap<ClusterId, AddressesByPath>,
    local: &LocalPaths,
) -> (BTreeMap<ClusterId, BTreeSet<SocketAddr>>, GatewayPaths) {
    let mut paths = view
        .clusters
        .get(id)
        .map(|own| reverse_sessions(own, &view.clusters))
        .unwrap_or_default();
    paths.uses_http_proxy = local.uses_http_proxy;

    // Each change of these addresses sends the whole configuration again.
    if paths.uses_http_proxy || !paths.reverse_from.is_empty() {
        paths.internal_addresses = local.weights().into_keys().collect();
    }

    let exporters = LazyCell::new(|| {
        let exports = view
            .exports
            .values()
            .flat_map(|exporters| exporters.values());
        exports
            .filter(|export| export.visible_to(id))
            .map(|export| &export.cluster)
            .collect::<BTreeSet<_>>()
    });

    let mut peers: BTreeMap<ClusterId, BTreeSet<SocketAddr>> = BTreeMap::new();
    for (cluster, by_path) in addresses {
        let probed = peers.entry(cluster.clone()).or_default();

        for (path, weights) in by_path
            .iter()
            .filter(|(path, _)| path.relay().is_none() || exporters.contains(cluster))
        {
            probed.extend(weights.keys());
            let Some(relay) = path.relay() else { continue };

            for address in weights.keys() {
                paths
                    .relay_addresses
                    .entry(cluster.clone())
                    .or_default()
                    .insert(*address, relay.clone());
            }
        }
    }

    (peers, paths)
}

fn reverse_sessions(own: &Cluster, clusters: &SharedMap<ClusterId, Cluster>) -> GatewayPaths {
    let mut paths = GatewayPaths::default();
    for other in clusters.values() {
        if own.opens_reverse_sessions_to(other) {
            let undrained = dialed(other, own)
                .into_iter()
                .filter(|(_, weight)| *weight > 0);
            paths.reverse_to.insert(
                other.id.clone(),
                undrained.map(|(address, _)| address).collect(),
            );
        }

        if other.opens_reverse_sessions_to(own) {
            paths.reverse_from.extend([ReverseCluster::entry(
                other.id.clone(),
                own.relays_for(other),
            )]);
        }
    }

    paths
}
