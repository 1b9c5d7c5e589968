//! The catalog of clusters, exports, bundles and VIPs, as returned by a server.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use federation_model::failover::scenario::FailoverInputsByCluster;
use federation_model::failover::{Caller, Ranking};
use federation_model::health::CallHealth;
use federation_model::{ClusterId, FederationView, ServiceId, UnixMillis};

/// The whole catalog, or the part that one cluster may see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogView {
    /// Clusters, exports, bundles and VIPs.
    pub view: FederationView,
    /// The leader's clock when the catalog was read. Ages are relative to it.
    pub now: UnixMillis,
    /// Link measurements and failover policies by client cluster.
    pub failover_inputs: FailoverInputsByCluster,
    /// The unhealthy calls of the cluster whose part this is.
    pub unhealthy_calls: BTreeMap<ServiceId, CallHealth>,
    /// Bytes per second within the last minute, by sending and receiving cluster. Only commands that show them read them.
    pub throughput: BTreeMap<(ClusterId, ClusterId), u64>,
}

impl CatalogView {
    /// Ranks the clusters that serve requests of cluster `from` to a port of `service`.
    pub fn rank(&self, from: &ClusterId, service: &ServiceId, port: NonZeroU16) -> Ranking {
        self.rank_in(&self.view, from, service, port)
    }

    /// Same as [`Self::rank`], with the clusters and exports of `view`.
    pub fn rank_in(
        &self,
        view: &FederationView,
        from: &ClusterId,
        service: &ServiceId,
        port: NonZeroU16,
    ) -> Ranking {
        let inputs = self.failover_inputs.get(from).cloned().unwrap_or_default();
        Caller { cluster: from, clusters: &view.clusters, inputs: &inputs, now: self.now }
            .rank(view, service, port)
    }

    /// Bytes per second from `from` to `to`, if measured.
    pub fn bytes_per_second(&self, from: &ClusterId, to: &ClusterId) -> Option<u64> {
        self.throughput.get(&(from.clone(), to.clone())).copied()
    }

    /// All exported services, and former ones that still have a VIP.
    pub fn services(&self) -> BTreeSet<&ServiceId> {
        self.view.exports.keys().chain(self.view.vips.keys()).collect()
    }
}
