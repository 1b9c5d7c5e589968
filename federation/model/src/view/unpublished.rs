//! After a restore, the catalog has old data of each cluster until its agent has published again.
//! A watcher keeps its own data of these clusters, so that no import disappears meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::FederationView;
use crate::bundle::Bundle;
use crate::cluster::Cluster;
use crate::ids::ClusterId;
use crate::item::Item;

impl FederationView {
    /// Whether the agent of any cluster has not published since a restore.
    pub fn awaits_agents(&self) -> bool {
        self.clusters.values().any(|cluster| cluster.awaits_agent)
    }

    /// Takes the registration, CAs and exports of such clusters from the `previous` view. Drains,
    /// grants and revocations stay as the servers have sent them.
    pub fn keep_unpublished(&mut self, previous: &Self) {
        let mut kept = BTreeSet::new();
        for before in previous.clusters.values() {
            let is_unpublished = self
                .clusters
                .get(&before.id)
                .is_some_and(|now| now.awaits_agent && now.trust_domain == before.trust_domain);
            if is_unpublished {
                self.keep_cluster(before, previous);
                kept.insert(&before.id);
            }
        }

        if !kept.is_empty() {
            self.keep_exports(&kept, previous);
        }
    }

    /// Remembers the servers of the `previous` view if a recovery has replaced them. A cluster that
    /// has not published since may still follow them.
    pub fn keep_replaced_servers(&mut self, previous: &Self) {
        if !self.awaits_agents() {
            self.replaced_servers.clear();
            return;
        }

        self.replaced_servers.clone_from(&previous.replaced_servers);
        if self.operator_state != previous.operator_state
            && let Some(present) = self.decode_operator_state()
            && let Some(before) = previous.decode_operator_state()
        {
            if present.lineage.replaces(&before.lineage) {
                self.replaced_servers.extend(before.servers);
            }
            self.replaced_servers
                .retain(|it| !present.servers.contains(it));
        }
    }

    fn keep_cluster(&mut self, before: &Cluster, previous: &Self) {
        if let Some(cluster) = self.clusters.get_mut(&before.id) {
            cluster.copy_registration(before);
        }

        let Some(bundle) = previous.bundles.get(&before.trust_domain) else {
            return;
        };
        let kept = match self.bundles.get(&before.trust_domain) {
            Some(sent) if sent.sequence > bundle.sequence => return,
            Some(sent) => Bundle {
                revoked: sent.revoked.clone(),
                rotation: sent.rotation,
                ..bundle.clone()
            },
            None => bundle.clone(),
        };
        self.upsert(Item::Bundle(kept));
    }

    fn keep_exports(&mut self, clusters: &BTreeSet<&ClusterId>, previous: &Self) {
        self.remove_exports(|export| clusters.contains(&export.cluster));
        let taken: BTreeSet<_> = self.vips.values().map(|vip| vip.v4).collect();

        for export in previous
            .all_exports()
            .filter(|export| clusters.contains(&export.cluster))
        {
            self.upsert(Item::Export(Arc::clone(export)));

            if let Some(vip) = previous.vips.get(&export.service)
                && !self.vips.contains_key(&export.service)
                && !taken.contains(&vip.v4)
            {
                self.vips.insert(export.service.clone(), *vip);
            }
        }
    }
}
