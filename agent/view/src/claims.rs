//! Manual failover: the latest claim that the agent has seen for each service, from any source. A
//! claim never goes back, so an old catalog or a deleted export does not undo a promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_exports::LocalView;
use agent_exports::local::{ExportRole, LocalExports};
use agent_ir::memo::Derived;
use federation_model::active_cluster::{Claim, MAX_CLAIMS, ServiceHash};
use federation_model::view::{Admission, Source};
use federation_model::{
    ActiveCluster, ClusterId, Export, Exporters, FederationView, Item, ServiceId, SharedMap,
    UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::Answer;

/// How long a claim outlives the exports of its service. By default, the VIP lasts as long.
const KEPT_MILLIS: u64 = 24 * 3_600 * 1_000;

pub(crate) type KnownClaims = SharedMap<ServiceId, KnownClaim>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownClaim {
    claim: Claim,
    /// Since when the agent has seen no export of the service.
    unused_since: Option<UnixMillis>,
}

#[derive(Debug, Default)]
pub(crate) struct Claims {
    pub(crate) known: KnownClaims,
    /// The services with an annotated export, in the view and in the local cluster.
    in_view: Derived<SharedMap<ServiceId, Arc<Exporters>>, ServiceId>,
    in_local: Derived<LocalExports, ServiceId>,
}

/// Where claims come from.
pub(crate) struct Sources<'a> {
    pub(crate) catalog: &'a FederationView,
    /// The catalog with the records of other clusters.
    pub(crate) view: &'a FederationView,
    pub(crate) answers: &'a BTreeMap<ClusterId, Answer>,
    pub(crate) admission: &'a Admission,
    /// Its exports have the terms of their annotations.
    pub(crate) local: &'a LocalView,
}

impl Claims {
    pub(crate) fn restore(known: KnownClaims) -> Self {
        Self {
            known,
            ..Self::default()
        }
    }

    /// The promotions that release 0.5 has stored bind the exports without the annotation too, so
    /// they get the checksum that says so.
    pub(crate) fn add_checksums(&mut self) {
        for (service, known) in &self.known.clone() {
            if let Some(active) = known.claim.active.with_checksum() {
                let converted = KnownClaim {
                    claim: Claim::unconfirmed(active),
                    unused_since: known.unused_since,
                };
                self.known.insert(service.clone(), converted);
            }
        }
    }

    pub(crate) fn update(&mut self, sources: &Sources<'_>, now: UnixMillis) {
        let in_view = self.in_view.update(&sources.view.exports, |id, exporters| {
            exporters
                .values()
                .any(|it| it.active.is_some())
                .then(|| (id.clone(), ()))
        });
        let in_local = self.in_local.update(&sources.local.exports, |id, own| {
            own.export.active.as_ref().map(|_| (id.clone(), ()))
        });

        let before = self.known.clone();
        for service in
            BTreeSet::from_iter(in_view.keys().chain(in_local.keys()).chain(before.keys()))
        {
            let known = before.get(service);
            let unused_since = if sources.has_export(service) {
                None
            } else {
                known.and_then(|it| it.unused_since).or(Some(now))
            };

            let is_kept = match unused_since {
                None => in_view.contains_key(service) || in_local.contains_key(service),
                Some(since) => now.since(since) < KEPT_MILLIS && before.len() <= MAX_CLAIMS,
            };
            if is_kept {
                let claim = sources.latest(service, known.map(|it| &it.claim), now);
                self.known.set(
                    service,
                    Some(KnownClaim {
                        claim,
                        unused_since,
                    }),
                );
            } else {
                self.known.remove(service);
            }
        }
    }

    /// Gives the exports of the local `cluster` their roles, and the latest claims to publish.
    pub(crate) fn apply_to_local(&self, local: &LocalView, cluster: &ClusterId) -> LocalView {
        let mut local = local.clone();

        for (service, KnownClaim { claim, .. }) in &self.known {
            let Some(own) = local.exports.get_mut(service).map(Arc::make_mut) else {
                continue;
            };
            let active = &claim.active;
            own.role = if active.cluster == *cluster {
                ExportRole::Active
            } else if active.binds(&own.export) {
                ExportRole::Standby
            } else {
                ExportRole::Automatic
            };

            if let Some(annotated) = &own.export.active
                && annotated != active
            {
                if annotated.term == active.term && active.term > 0 {
                    local.term_conflicts.insert(service.clone(), active.clone());
                }
                Arc::make_mut(&mut own.export).active = Some(active.clone());
            }
        }
        local
    }

    /// Replaces the outdated claims in the exports of `view`.
    pub(crate) fn apply_to_view(&self, view: &mut Arc<FederationView>) {
        let mut updated = Vec::new();
        for (service, KnownClaim { claim, .. }) in &self.known {
            for export in view.exports_of(service) {
                if export.active.as_ref().is_some_and(|it| *it != claim.active) {
                    updated.push(Export {
                        active: Some(claim.active.clone()),
                        ..export.clone()
                    });
                }
            }
        }

        for export in updated {
            Arc::make_mut(view).upsert(Item::Export(export.into()));
        }
    }

    /// The claims that `catalog` may lack. The servers choose the first active cluster themselves,
    /// because only they see all exports.
    pub(crate) fn for_servers(
        &self,
        catalog: &FederationView,
    ) -> BTreeMap<ServiceId, ActiveCluster> {
        // The view then keeps exports that the restored catalog lacks.
        let is_restored = catalog.awaits_agents();

        let mut claims = BTreeMap::new();
        for (service, KnownClaim { claim, .. }) in self.known.iter().take(MAX_CLAIMS) {
            let is_decided = claim.is_confirmed || claim.active.term > 0;
            if is_decided && (is_restored || catalog.active_cluster(service) != Some(&claim.active))
            {
                claims.insert(service.clone(), claim.active.clone());
            }
        }
        claims
    }

    pub(crate) fn for_peers(&self) -> BTreeMap<ServiceHash, Claim> {
        let claims = self.known.iter().take(MAX_CLAIMS);
        claims
            .map(|(service, it)| (ServiceHash::of(service), it.claim.clone()))
            .collect()
    }
}

impl Sources<'_> {
    fn has_export(&self, service: &ServiceId) -> bool {
        self.view.exports.contains_key(service) || self.local.exports.contains_key(service)
    }

    fn latest(&self, service: &ServiceId, known: Option<&Claim>, now: UnixMillis) -> Claim {
        // An annotation without a term claims nothing.
        let annotated = self
            .local
            .exports
            .get(service)
            .and_then(|own| own.export.active.as_ref());
        let promoted = annotated.filter(|it| it.term > 0 && !it.is_premature(now));
        let exported = self
            .view
            .exports_of(service)
            .filter_map(|it| it.active.as_ref());

        let best = exported
            .chain(promoted)
            .cloned()
            .map(Claim::unconfirmed)
            .chain(self.claims_of_peers(service).chain(known).cloned())
            .max_by(|one, other| one.precedence().cmp(&other.precedence()));

        // The servers decide between equal terms.
        if let Some(stored) = self.catalog.active_cluster(service)
            && best
                .as_ref()
                .is_none_or(|best| stored.rank() >= best.active.rank())
        {
            return Claim {
                active: stored.clone(),
                is_confirmed: true,
            };
        }

        best.unwrap_or_else(|| {
            let only_exporter = ActiveCluster {
                term: 0,
                cluster: self.admission.viewer.clone(),
            };
            Claim::unconfirmed(
                ActiveCluster::initial(self.view.exports_of(service)).unwrap_or(only_exporter),
            )
        })
    }

    fn claims_of_peers(&self, service: &ServiceId) -> impl Iterator<Item = &Claim> {
        self.answers
            .iter()
            .filter(|(cluster, _)| {
                self.admission
                    .may_publish(self.view, cluster, &service.namespace, Source::Record)
            })
            .filter_map(|(_, answer)| answer.record.claims.get(&ServiceHash::of(service)))
    }
}

#[cfg(test)]
mod tests;
