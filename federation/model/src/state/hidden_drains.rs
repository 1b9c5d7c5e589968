//! Keeps a drain from showing the name of a service to the clusters outside of its scope.
//!
//! These clusters get the drain with a hash instead of the name. They still store it for restored
//! servers, and apply it if the export reaches them without servers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use crate::cluster::Cluster;
use crate::drain::DrainScope;
use crate::export::ExportScope;
use crate::ids::{ClusterId, ServiceId};
use crate::item::ItemKey;
use crate::operator_state::Decisions;

impl State {
    /// The record of `cluster` as `viewer` may see it.
    pub(super) fn cluster_for(&self, viewer: &ClusterId, cluster: &Cluster) -> Cluster {
        let mut cluster = cluster.clone();
        if cluster.id != *viewer {
            cluster.hide_drains(|service| !self.service_visible(viewer, service));
        }
        cluster
    }

    /// Agents pass the signed decisions to each other, so these name only the services that all
    /// clusters may see.
    pub(super) fn decisions_for_agents(&self) -> Arc<Decisions> {
        let is_public = |service: &ServiceId| {
            self.exports_of(service)
                .any(|export| export.scope == ExportScope::All)
        };
        if self.decisions.drained_services().all(is_public) {
            return Arc::clone(&self.decisions);
        }

        Arc::new(self.decisions.with_scopes(|scope| match scope.service() {
            Some(service) if !is_public(service) => scope.hidden(),
            _ => scope.clone(),
        }))
    }

    /// The decisions in an agent's copy that the catalog lacks. Drains get their names back, as far
    /// as the catalog or the copy knows them.
    pub fn unknown_decisions(&self, saved: &Decisions) -> Decisions {
        let later = saved.hidden().later_than(&self.decisions.hidden());
        if later.is_empty() {
            return later;
        }

        let services = (self.exports.keys().chain(self.vips.keys()))
            .chain(self.decisions.drained_services())
            .chain(saved.drained_services());
        let names: BTreeMap<_, _> = services
            .map(|service| DrainScope::Service(service.clone()))
            .map(|scope| (scope.hidden(), scope))
            .collect();
        later.with_scopes(|scope| names.get(scope).unwrap_or(scope).clone())
    }

    /// Gives the drains of `service` their name back, if a restored catalog has them only hidden.
    pub(super) fn reveal_drains(&mut self, service: &ServiceId) {
        let lost = &mut self.history.lost_drains;
        let running = self.partial_drains.values().flat_map(BTreeMap::keys);
        let mut scopes = running.chain(lost.iter().map(|(_, scope)| scope));
        if !scopes.any(DrainScope::is_hidden) {
            return;
        }

        let named = DrainScope::Service(service.clone());
        let hidden = named.hidden();
        let reveal = |scope: &DrainScope| scope.revealed([service]);

        for drains in self.partial_drains.values_mut() {
            if let Some(drain) = drains.remove(&hidden) {
                drains.entry(named.clone()).or_insert(drain);
            }
        }
        *lost = lost
            .iter()
            .map(|(cluster, scope)| (cluster.clone(), reveal(scope)))
            .collect();
        self.decisions = Arc::new(self.decisions.with_scopes(reveal));
    }

    /// Adds the clusters that drain a service whose viewers may have changed. The key of a VIP is
    /// among the `changed` keys in just that case.
    pub(super) fn add_clusters_with_changed_viewers(&self, changed: &mut Vec<ItemKey>) {
        for id in self.partial_drains.keys() {
            let Some(cluster) = self.clusters.get(id) else {
                continue;
            };

            let is_affected = changed.iter().any(|key| {
                matches!(key, ItemKey::Vip(service)
                    if cluster.partial_traffic.contains_key(&DrainScope::Service(service.clone())))
            });
            if is_affected {
                changed.push(ItemKey::Cluster(id.clone()));
            }
        }
    }
}
