//! Read access to the state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::{RemovedCluster, State};
use crate::audit::Audit;
use crate::bundle::Bundle;
use crate::cluster::{Cluster, Lease};
use crate::drain::Drain;
use crate::export::Export;
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, Incarnation, Revision, ServiceId, SessionNumber, UnixMillis};
use crate::item::{Item, ItemKey};
use crate::relationship::Relationship;
use crate::revocation::Revoked;
use crate::rotation::Rotation;
use crate::session::Session;
use crate::token::{JoinToken, TokenHash};
use crate::trust_domain::TrustDomain;
use crate::view::FederationView;
use crate::vip::{Vip, VipRanges};

impl State {
    /// The revision of the last applied log entry.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The incarnation of the federation.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Whether no batch was applied yet. The state is then unknown rather than empty.
    #[must_use]
    pub fn is_pristine(&self) -> bool {
        self.incarnation == Incarnation(0)
            && Self {
                revision: self.revision,
                ..Self::default()
            } == *self
    }

    /// The audit log.
    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    /// The time of the last applied log entry.
    pub fn now(&self) -> UnixMillis {
        self.now
    }

    pub fn vip_ranges(&self) -> VipRanges {
        self.vip_ranges
    }

    /// One cluster.
    pub fn cluster(&self, id: &ClusterId) -> Option<&Cluster> {
        self.clusters.get(id)
    }

    /// All clusters, by id.
    pub fn clusters(&self) -> impl Iterator<Item = &Cluster> {
        self.clusters.values()
    }

    /// The latest publish session of a cluster, if it had one.
    pub fn session(&self, cluster: &ClusterId) -> Option<&Session> {
        self.sessions.get(cluster)
    }

    /// The session number of a cluster; after its removal, that of its last session. Zero before
    /// the first.
    pub fn session_number(&self, cluster: &ClusterId) -> SessionNumber {
        let last = || {
            self.removed_clusters
                .get(cluster)
                .map(|removed| removed.session)
        };

        self.sessions
            .get(cluster)
            .map(|session| session.number)
            .or_else(last)
            .unwrap_or(SessionNumber(0))
    }

    /// All exports, by service and exporter.
    pub fn exports(&self) -> impl Iterator<Item = &Export> {
        self.exports
            .values()
            .flat_map(|exporters| exporters.values().map(AsRef::as_ref))
    }

    /// One cluster's export of one service.
    pub fn export(&self, service: &ServiceId, cluster: &ClusterId) -> Option<&Arc<Export>> {
        self.exports.get(service)?.get(cluster)
    }

    /// All bundles, by trust domain, with rotation, revocations and federation.
    pub fn bundles(&self) -> impl Iterator<Item = Bundle> {
        self.bundles
            .values()
            .map(|bundle| self.with_server_fields(bundle))
    }

    /// CA rotations in progress, by trust domain.
    pub fn rotations(&self) -> &BTreeMap<TrustDomain, Rotation> {
        &self.rotations
    }

    /// Clusters that have not confirmed the current step of a rotation.
    pub fn pending_clusters<'a>(
        &'a self,
        rotation: &'a Rotation,
    ) -> impl Iterator<Item = &'a Cluster> {
        rotation.pending_clusters(&self.clusters)
    }

    /// Federated trust domains and their bundle endpoints.
    pub fn relationships(&self) -> &BTreeMap<TrustDomain, Relationship> {
        &self.relationships
    }

    /// Clusters that are drained or being undrained.
    pub fn drains(&self) -> &BTreeMap<ClusterId, Drain> {
        &self.drains
    }

    /// The failover inputs reported by each cluster.
    pub fn failover_inputs(&self) -> &BTreeMap<ClusterId, Arc<FailoverInputs>> {
        &self.failover_inputs
    }

    /// Revoked identities and certificates, by trust domain.
    pub fn revoked(&self) -> &BTreeMap<TrustDomain, BTreeSet<Revoked>> {
        &self.revoked
    }

    /// All clusters that were removed, by id.
    pub fn removed_clusters(&self) -> &BTreeMap<ClusterId, RemovedCluster> {
        &self.removed_clusters
    }

    /// Whether a rotation waits until `cluster` confirms revision `applied`.
    pub fn awaits_confirmation(&self, cluster: &ClusterId, applied: Revision) -> bool {
        let mut started = self
            .rotations
            .values()
            .filter(|rotation| rotation.since <= applied);

        started.any(|rotation| {
            rotation
                .pending_clusters(&self.clusters)
                .any(|pending| &pending.id == cluster)
        })
    }

    /// The removal of a cluster, if it was ever removed.
    pub fn removed_cluster(&self, cluster: &ClusterId) -> Option<&RemovedCluster> {
        self.removed_clusters.get(cluster)
    }

    fn with_server_fields(&self, bundle: &Bundle) -> Bundle {
        let rotation = self
            .rotations
            .get(&bundle.trust_domain)
            .map(|rotation| rotation.progress);

        let revoked = self
            .revoked
            .get(&bundle.trust_domain)
            .cloned()
            .unwrap_or_default();

        let federated = self.relationships.contains_key(&bundle.trust_domain);
        Bundle {
            rotation,
            revoked,
            federated,
            ..bundle.clone()
        }
    }

    /// The bundle of a trust domain, as published by its owner.
    pub fn bundle(&self, domain: &TrustDomain) -> Option<&Bundle> {
        self.bundles.get(domain)
    }

    /// All assigned VIPs, by service.
    pub fn vips(&self) -> impl Iterator<Item = (&ServiceId, &Vip)> {
        self.vips.iter()
    }

    /// The VIP of one service.
    pub fn vip(&self, service: &ServiceId) -> Option<&Vip> {
        self.vips.get(service)
    }

    /// All join tokens, including used ones.
    pub fn tokens(&self) -> impl Iterator<Item = &JoinToken> {
        self.tokens.values()
    }

    /// One join token.
    pub fn token(&self, hash: &TokenHash) -> Option<&JoinToken> {
        self.tokens.get(hash)
    }

    /// When the next lease expires. The leader then proposes `ExpireLeases`.
    pub fn next_lease_due(&self) -> Option<UnixMillis> {
        let due = |cluster: &Cluster| match cluster.lease {
            Lease::Held { until, .. } => Some(until),
            Lease::Expired { .. } => None,
        };
        self.clusters.values().filter_map(due).min()
    }

    /// The present value of an item if it exists and `cluster` may see it. All clusters see
    /// clusters and bundles. The scope of an export controls who sees it, the VIP of its
    /// service, and the name of that service in drains.
    pub fn visible(&self, cluster: &ClusterId, key: &ItemKey) -> Option<Item> {
        match key {
            ItemKey::Cluster(id) => {
                let record = self.clusters.get(id)?;
                Some(Item::Cluster(self.cluster_for(cluster, record)))
            }
            ItemKey::Bundle(domain) => self
                .bundles
                .get(domain)
                .map(|bundle| Item::Bundle(self.with_server_fields(bundle))),
            ItemKey::Vip(service) => {
                let vip = self.vips.get(service)?;
                if self.service_visible(cluster, service) {
                    Some(Item::Vip(service.clone(), *vip))
                } else {
                    None
                }
            }
            ItemKey::Export(service, exporter) => {
                let export = self.export(service, exporter)?;
                if export.visible_to(cluster) {
                    Some(Item::Export(Arc::clone(export)))
                } else {
                    None
                }
            }
        }
    }

    /// All items that `cluster` may see, sorted by key.
    pub fn snapshot_for(&self, cluster: &ClusterId) -> Vec<Item> {
        self.keys_after(None)
            .filter_map(|key| self.visible(cluster, &key))
            .collect()
    }

    /// The keys of all items after `key`, sorted; all keys for `None`.
    pub fn keys_after(&self, key: Option<&ItemKey>) -> impl Iterator<Item = ItemKey> {
        use ItemKey::{Bundle, Cluster, Export, Vip};

        // Per kind, in the order of `ItemKey`: where to start, or `None` to skip the kind.
        let clusters = match key {
            None => Some(Bound::Unbounded),
            Some(Cluster(id)) => Some(Bound::Excluded(id)),
            Some(Bundle(_) | Vip(_) | Export(..)) => None,
        };

        let bundles = match key {
            None | Some(Cluster(_)) => Some(Bound::Unbounded),
            Some(Bundle(domain)) => Some(Bound::Excluded(domain)),
            Some(Vip(_) | Export(..)) => None,
        };

        let vips = match key {
            None | Some(Cluster(_) | Bundle(_)) => Some(Bound::Unbounded),
            Some(Vip(service)) => Some(Bound::Excluded(service)),
            Some(Export(..)) => None,
        };

        let (begun, exports) = match key {
            None | Some(Cluster(_) | Bundle(_) | Vip(_)) => (None, Bound::Unbounded),
            Some(Export(service, cluster)) => (Some((service, cluster)), Bound::Excluded(service)),
        };
        let clusters = clusters
            .into_iter()
            .flat_map(|after| self.clusters.range((after, Bound::Unbounded)));

        let bundles = bundles
            .into_iter()
            .flat_map(|after| self.bundles.range((after, Bound::Unbounded)));
        let vips = vips.into_iter().flat_map(|after| self.vips.after(after));
        let begun = begun.into_iter().flat_map(|(service, cluster)| {
            let exporters = self.exports.get(service).into_iter();
            exporters.flat_map(move |all| all.range((Bound::Excluded(cluster), Bound::Unbounded)))
        });

        let exports = self
            .exports
            .after(exports)
            .flat_map(|(_, exporters)| exporters);
        let exports = begun
            .chain(exports)
            .map(|(_, export)| Export(export.service.clone(), export.cluster.clone()));

        let clusters = clusters.map(|(id, _)| Cluster(id.clone()));
        let bundles = bundles.map(|(domain, _)| Bundle(domain.clone()));
        clusters
            .chain(bundles)
            .chain(vips.map(|(service, _)| Vip(service.clone())))
            .chain(exports)
    }

    /// The exports of one service, by exporter.
    pub fn exports_of(&self, service: &ServiceId) -> impl Iterator<Item = &Export> {
        self.exports
            .get(service)
            .into_iter()
            .flat_map(|exporters| exporters.values().map(AsRef::as_ref))
    }

    /// All clusters and bundles, with the exports of `services`.
    pub fn view_of<'a>(&self, services: impl IntoIterator<Item = &'a ServiceId>) -> FederationView {
        let exporters = |service: &ServiceId| {
            Some((
                service.clone(),
                Arc::new(self.exports.get(service)?.clone()),
            ))
        };

        FederationView {
            revision: self.revision,
            clusters: self.clusters.clone().into_iter().collect(),
            bundles: self
                .bundles()
                .map(|bundle| (bundle.trust_domain.clone(), bundle))
                .collect(),
            exports: services.into_iter().filter_map(exporters).collect(),
            ..FederationView::default()
        }
    }

    pub(super) fn service_visible(&self, cluster: &ClusterId, service: &ServiceId) -> bool {
        self.exports_of(service).any(|e| e.visible_to(cluster))
    }
}
