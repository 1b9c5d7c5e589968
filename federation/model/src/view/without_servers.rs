//! What an agent changes in its view while the servers cannot: it continues drains, applies
//! overrides, and adds the records that clusters send each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Admission, FederationView, Source};
use crate::active_cluster::{Claim, ServiceHash};
use crate::command::Registration;

use crate::export::{Export, ExportKind};
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, Generation, ServiceId, UnixMillis};
use crate::item::{Item, ItemKey};
use crate::traffic_override::TrafficOverride;
use crate::vip::VipRanges;

/// What a cluster says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterRecord {
    pub registration: Registration,
    pub exports: BTreeMap<ServiceId, Arc<Export>>,
    /// The active clusters that its agent knows.
    pub claims: BTreeMap<ServiceHash, Claim>,
}

/// A view with what is needed to explain it: the page `/view` of an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentView {
    pub cluster: ClusterId,
    pub view: FederationView,
    pub inputs: FailoverInputs,
    pub overrides: Vec<TrafficOverride>,
    /// The clusters whose agents have recently sent their records directly.
    pub answering: BTreeSet<ClusterId>,
    /// Whether the agent reaches no server with a quorum.
    pub is_outdated: bool,
    /// The time since the last change of the catalog that the agent knows of; absent if it has
    /// reached no server since its start.
    pub catalog_age_ms: Option<u64>,
    /// The clusterset's time.
    pub now: UnixMillis,
}

impl FederationView {
    /// Applies `overrides`. If the view `is_outdated`, also moves all drains to `now`. Returns when
    /// the result changes next.
    pub fn steer(
        &mut self,
        overrides: &[TrafficOverride],
        is_outdated: bool,
        now: UnixMillis,
    ) -> Option<UnixMillis> {
        let mut changes = Vec::new();

        for before in self.clusters.clone().values() {
            let mut own: Vec<_> = overrides
                .iter()
                .filter(|it| it.cluster == before.id && it.is_active(now))
                .collect();
            if own.is_empty() && (!is_outdated || before.drains.is_empty()) {
                continue;
            }

            // Of two overrides of one scope, the one that leaves less traffic applies.
            own.sort_by_key(|it| (std::cmp::Reverse(it.traffic), it.is_fence));

            let mut cluster = before.clone();
            cluster.replace_drains(own.iter().map(|it| (it.scope.clone(), it.drain())), now);
            changes.extend(
                cluster
                    .drains
                    .values()
                    .filter_map(|drain| drain.next_change_at(now)),
            );
            changes.extend(own.iter().filter_map(|it| it.expires));

            if cluster != *before {
                self.clusters.insert(cluster.id.clone(), cluster);
            }
        }

        changes.into_iter().min()
    }

    /// Replaces what the view has about the cluster of `record` with the admitted part of the
    /// record. A record adds no cluster, and changes no trust, drain or grant. `previous` is the
    /// last result, from which exports keep their age.
    pub fn overlay(
        &mut self,
        record: &ClusterRecord,
        admission: &Admission,
        previous: &Self,
        now: UnixMillis,
    ) {
        let registration = &record.registration;
        let Some(known) = self.clusters.get(&registration.cluster) else {
            return;
        };
        if known.trust_domain != registration.trust_domain
            || !admission.trusts(&known.id, Source::Record)
        {
            return;
        }

        let mut cluster = known.clone();
        cluster.gateways.clone_from(&registration.gateways);
        cluster
            .named_gateways
            .clone_from(&registration.named_gateways);
        cluster.connectivity.clone_from(&registration.connectivity);
        cluster
            .ingress_hosts
            .clone_from(&registration.ingress_hosts);
        if cluster != *known {
            self.clusters.insert(cluster.id.clone(), cluster);
        }

        let owner = &registration.cluster;
        self.remove_exports(|export| {
            export.cluster == *owner && !record.exports.contains_key(&export.service)
        });

        for export in record
            .exports
            .values()
            .filter(|export| export.cluster == *owner)
        {
            if !admission.admits(self, export, Source::Record) {
                self.remove(&ItemKey::Export(export.service.clone(), owner.clone()));
                continue;
            }

            let own = self.export(&export.service, owner);
            if !own.is_some_and(|own| own.same_content(export)) {
                let before = previous.export(&export.service, owner).or(own);
                self.upsert(Item::Export(continued(export, before, now)));
            }
        }
    }

    /// The export of `service` by `cluster`.
    pub fn export(&self, service: &ServiceId, cluster: &ClusterId) -> Option<&Arc<Export>> {
        self.exports.get(service)?.get(cluster)
    }

    /// The services that need a VIP and have none.
    pub fn services_without_vip(&self) -> BTreeSet<ServiceId> {
        self.all_exports()
            .filter(|export| {
                export.kind == ExportKind::ClusterSetIp && !self.vips.contains_key(&export.service)
            })
            .map(|export| export.service.clone())
            .collect()
    }

    /// Gives each service without a VIP the one that it has in `previous`, or else one that follows
    /// from its name. All replicas of an agent thus select the same.
    pub fn assign_provisional_vips(&mut self, ranges: VipRanges, previous: &Self) {
        let mut taken: BTreeSet<_> = self.vips.values().map(|vip| vip.v4).collect();
        let mut missing = self.services_without_vip();

        missing.retain(|service| match previous.vips.get(service) {
            Some(vip) if taken.insert(vip.v4) => {
                self.vips.insert(service.clone(), *vip);
                false
            }
            _ => true,
        });

        for service in missing {
            if let Some(vip) = ranges
                .provisional(&service)
                .find(|vip| taken.insert(vip.v4))
            {
                self.vips.insert(service, vip);
            }
        }
    }
}

/// `export` with the fields that the servers would set.
fn continued(export: &Export, before: Option<&Arc<Export>>, now: UnixMillis) -> Arc<Export> {
    match before {
        Some(before) if before.same_content(export) => Arc::clone(before),
        Some(before) => Arc::new(Export {
            first_seen: before.first_seen,
            generation: before.generation,
            recovery: before.recovery_of(export, now),
            ..export.clone()
        }),
        None => Arc::new(Export {
            first_seen: now,
            generation: Generation(0),
            recovery: crate::Recovery::Stable,
            ..export.clone()
        }),
    }
}

#[cfg(test)]
mod tests;
