//! The part of a cluster's east-west gateways in reverse sessions, relays and HTTP proxies. See
//! `docs/internals/relays.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use federation_model::ClusterId;
use serde::{Deserialize, Serialize};

use crate::ClusterTag;

/// The default is for gateways that connect only directly.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayPaths {
    /// The internal listeners of all ready gateways of this cluster.
    pub internal_addresses: BTreeSet<SocketAddr>,
    /// The clusters to which each gateway opens reverse sessions, with the addresses of their
    /// gateways.
    pub reverse_to: BTreeMap<ClusterId, BTreeSet<SocketAddr>>,
    /// The clusters whose gateways may open reverse sessions.
    pub reverse_from: BTreeMap<ClusterTag, ReverseCluster>,
    /// For each other cluster, those of its addresses that belong to a relay.
    pub relay_addresses: BTreeMap<ClusterId, BTreeMap<SocketAddr, ClusterId>>,
    /// Whether connections to other clusters follow `HTTPS_PROXY` and `NO_PROXY`.
    pub uses_http_proxy: bool,
}

/// A cluster whose gateways may open reverse sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReverseCluster {
    /// Its id.
    pub cluster: ClusterId,
    /// Whether this cluster is its relay. Otherwise, only local clients reach it here.
    pub is_relayed: bool,
}

impl ReverseCluster {
    /// An entry of [`GatewayPaths::reverse_from`].
    pub fn entry(cluster: ClusterId, is_relayed: bool) -> (ClusterTag, Self) {
        (
            ClusterTag::of(&cluster),
            Self {
                cluster,
                is_relayed,
            },
        )
    }
}

impl GatewayPaths {
    /// The relay that `address` belongs to, as an address of `cluster`.
    pub fn relay_at(&self, cluster: &ClusterId, address: SocketAddr) -> Option<&ClusterId> {
        self.relay_addresses.get(cluster)?.get(&address)
    }

    /// The tag that a connection to `cluster` needs at `address`; `None` if the address is that of
    /// its own gateways.
    pub fn tag_at(&self, cluster: &ClusterId, address: SocketAddr) -> Option<ClusterTag> {
        let is_forwarded =
            self.internal_addresses.contains(&address) || self.relay_at(cluster, address).is_some();
        is_forwarded.then(|| ClusterTag::of(cluster))
    }

    /// The entry of `cluster` in [`Self::reverse_from`].
    pub fn reverse_cluster(&self, cluster: &ClusterId) -> Option<&ReverseCluster> {
        self.reverse_from
            .get(&ClusterTag::of(cluster))
            .filter(|found| found.cluster == *cluster)
    }
}
