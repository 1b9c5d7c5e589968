//! The catalog of clusters, exports, bundles and VIPs, as returned by a server.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use federation_api::convert::drain::ActiveDrain;
use federation_health::{CallHealth, Diagnostics};
use federation_model::capacity::{ClientLoads, Demand, NO_LOADS};
use federation_model::failover::scenario::FailoverInputsByCluster;
use federation_model::failover::{Caller, Ranking, Routing, Stranded};
use federation_model::{ClusterId, DrainScope, FederationView, ServiceId, UnixMillis};

/// The whole catalog, or the part that one cluster may see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogView {
    /// Clusters, exports, bundles and VIPs.
    pub view: FederationView,
    /// Clusters that have redeemed a join token, and that no agent has registered yet.
    pub unregistered_clusters: Vec<String>,
    /// The leader's clock when the catalog was read. Ages are relative to it.
    pub now: UnixMillis,
    /// Link measurements and failover policies by client cluster.
    pub failover_inputs: FailoverInputsByCluster,
    /// The unhealthy calls of the cluster whose part this is.
    pub unhealthy_calls: BTreeMap<ServiceId, CallHealth>,
    /// What the connected agents report about their clusters. Only in the whole catalog.
    pub diagnostics: BTreeMap<ClusterId, Diagnostics>,
    /// Bytes per second within the last minute, by sending and receiving cluster. Only commands
    /// that show them read them.
    pub throughput: BTreeMap<(ClusterId, ClusterId), u64>,
    /// The calls of each cluster's clients. Only commands that use them read them.
    pub demand: Demand,
    /// The drains of clusters, services and zones. Only commands that use them read them.
    pub drains: Vec<ActiveDrain>,
}

impl CatalogView {
    /// Whether `cluster` is a member, registered or not.
    pub fn has_joined(&self, cluster: &ClusterId) -> bool {
        self.view.clusters.contains_key(cluster)
            || self
                .unregistered_clusters
                .iter()
                .any(|id| id == cluster.as_str())
    }

    /// Ranks the clusters that serve requests of cluster `from` to a port of `service`, regardless
    /// of their capacity.
    pub fn rank(&self, from: &ClusterId, service: &ServiceId, port: NonZeroU16) -> Ranking {
        self.rank_with(&NO_LOADS, from, service, port)
    }

    /// Same as [`Self::rank`], with spill-over.
    pub fn rank_with(
        &self,
        loads: &ClientLoads,
        from: &ClusterId,
        service: &ServiceId,
        port: NonZeroU16,
    ) -> Ranking {
        let inputs = self.failover_inputs.get(from).cloned().unwrap_or_default();
        Caller {
            cluster: from,
            clusters: &self.view.clusters,
            inputs: &inputs,
            loads,
            now: self.now,
        }
        .rank(&self.view, service, port)
    }

    /// The routing of all clusters. It needs the whole catalog.
    pub fn routing(&self) -> Routing {
        let view = self.view.clone();
        let inputs = self.failover_inputs.clone();
        Routing {
            view,
            inputs,
            demand: self.demand.clone(),
            now: self.now,
        }
    }

    /// The clients that a full drain would leave without a target, once the other drains are
    /// complete.
    pub fn stranded_by(&self, cluster: &ClusterId, scope: &DrainScope) -> Vec<Stranded> {
        let mut routing = self.routing();
        routing.complete_drains(
            self.drains
                .iter()
                .map(|it| (&it.cluster, &it.scope, &it.drain)),
        );

        routing.stranded_by(cluster, scope)
    }

    /// Bytes per second from `from` to `to`, if measured.
    pub fn bytes_per_second(&self, from: &ClusterId, to: &ClusterId) -> Option<u64> {
        self.throughput.get(&(from.clone(), to.clone())).copied()
    }

    /// All exported services, and former ones that still have a VIP.
    pub fn services(&self) -> BTreeSet<&ServiceId> {
        self.view
            .exports
            .keys()
            .chain(self.view.vips.keys())
            .collect()
    }
}

/// Whether any exporter of `service` declares a capacity.
pub(crate) fn declares_capacity(view: &FederationView, service: &ServiceId) -> bool {
    view.exports
        .get(service)
        .is_some_and(|exporters| exporters.values().any(|it| it.capacity.is_some()))
}
