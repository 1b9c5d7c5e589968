//! What the plans of all services depend on.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_ir::RevokedIds;
use federation_model::capacity::ClientLoads;
use federation_model::failover::Caller;
use federation_model::{
    Cluster, ClusterId, FailoverInputs, FederationView, Lease, SharedMap, TrustDomain, UnixMillis,
};

use super::{FailoverContext, PlanConfig};
use crate::paths::{self, AddressesByPath, Weights};
use crate::vip_view::VipView;

/// This cluster and what it knows of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlanContext {
    pub(crate) cluster: ClusterId,
    pub(crate) trust_domain: TrustDomain,
    pub(crate) vip_view: VipView,
    /// See [`PodAccess::has_derived_services`](crate::pod_access::PodAccess::has_derived_services).
    pub(crate) has_derived_services: bool,
    pub(crate) clusters: SharedMap<ClusterId, Cluster>,
    pub(crate) addresses: BTreeMap<ClusterId, AddressesByPath>,
    /// The local gateways, if Envoys and node proxies reach other clusters only through them.
    pub(crate) outbound_gateways: Option<Weights>,
    pub(crate) inputs: Arc<FailoverInputs>,
    /// A change concerns only the service that it belongs to.
    pub(crate) loads: Arc<ClientLoads>,
    unreachable: crate::UnreachableGateways,
    is_disconnected: bool,
    /// Revoked identities of all trust domains.
    pub(crate) revoked: RevokedIds,
    pub(crate) revoked_for_envoys: RevokedIds,
}

impl PlanContext {
    pub(crate) fn new(
        view: &FederationView,
        config: &PlanConfig,
        failover: &FailoverContext,
    ) -> Self {
        Self {
            revoked: RevokedIds::new(view.bundles.values()),
            revoked_for_envoys: RevokedIds::for_envoys(view.bundles.values()),
            inputs: Arc::clone(&failover.inputs),
            loads: Arc::clone(&failover.loads),
            unreachable: failover.unreachable.clone(),
            is_disconnected: failover.is_disconnected,
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            vip_view: config.vip_view.clone(),
            has_derived_services: config.pod_access.has_derived_services,
            clusters: view.clusters.clone(),
            addresses: paths::addresses(&view.clusters, &config.cluster, &config.paths),
            outbound_gateways: config
                .paths
                .uses_http_proxy
                .then(|| config.paths.weights())
                .filter(|all| !all.is_empty()),
        }
    }

    /// Whether the last probe of a gateway has failed.
    pub(crate) fn is_unreachable(&self, cluster: &ClusterId, address: SocketAddr) -> bool {
        self.unreachable.contains(&(cluster.clone(), address))
    }

    /// Whether changes in this cluster do not arrive at present.
    pub(crate) fn is_outdated(&self, cluster: &ClusterId) -> bool {
        self.is_disconnected
            || self
                .clusters
                .get(cluster)
                .is_none_or(|it| matches!(it.lease, Lease::Expired { .. }))
    }

    /// The clusters whose record, relays, addresses or link differs from `before`. Only services
    /// that they export need a new plan. `None` if every service does.
    pub(crate) fn changed_clusters(&self, before: &Self) -> Option<BTreeSet<ClusterId>> {
        let place = |it: &Self| {
            it.clusters
                .get(&it.cluster)
                .map(|own| (own.region.clone(), own.network.clone()))
        };

        let same = self.cluster == before.cluster
            && self.trust_domain == before.trust_domain
            && self.vip_view == before.vip_view
            && self.has_derived_services == before.has_derived_services
            && self.outbound_gateways == before.outbound_gateways
            && self.is_disconnected == before.is_disconnected
            && self.revoked_for_envoys == before.revoked_for_envoys
            && self.inputs.policies == before.inputs.policies
            && place(self) == place(before);

        if !same {
            return None;
        }

        if self.clusters == before.clusters
            && self.addresses == before.addresses
            && self.inputs.links == before.inputs.links
            && self.unreachable == before.unreachable
        {
            return Some(BTreeSet::new());
        }

        let changed = |id: &&ClusterId| {
            let by_path = || self.addresses.get(*id).into_iter().flatten();
            let mut addresses = by_path().flat_map(|(_, weights)| weights.keys());
            let mut records = by_path().filter_map(|(path, _)| path.relay()).chain([*id]);
            addresses.any(|it| self.is_unreachable(id, *it) != before.is_unreachable(id, *it))
                || records.any(|record| self.clusters.get(record) != before.clusters.get(record))
                || self.addresses.get(*id) != before.addresses.get(*id)
                || self.inputs.links.get(id) != before.inputs.links.get(id)
        };

        let all = [self, before]
            .into_iter()
            .flat_map(|it| it.clusters.keys().chain(it.inputs.links.keys()));
        Some(all.filter(changed).cloned().collect())
    }

    /// This cluster as a client of the others, at `now`.
    pub(crate) fn caller(&self, now: UnixMillis) -> Caller<'_> {
        Caller {
            cluster: &self.cluster,
            clusters: &self.clusters,
            inputs: &self.inputs,
            loads: &self.loads,
            now,
        }
    }
}
