//! Keeps the active cluster of each service, and writes it into all exports that fail over
//! manually. Each exporter thus finds it in its own export, whatever the scopes of the others.

use std::cmp::Reverse;
use std::sync::Arc;

use super::State;
use crate::active_cluster::ActiveCluster;
use crate::command::{CLAIMS_COMMAND_SET, Registration};
use crate::export::Export;
use crate::ids::ServiceId;
use crate::item::ItemKey;

impl State {
    /// Whether all servers know [`CLAIMS_COMMAND_SET`].
    pub(super) fn supports_claims(&self) -> bool {
        self.command_set >= CLAIMS_COMMAND_SET
    }

    /// Takes over the claims in the exports of a rebuilt catalog, or a catalog of release 0.4. Old
    /// log entries lead here, so it compares the terms and not their ranks.
    pub(super) fn adopt_claims(&mut self) {
        for (service, exporters) in self.exports.iter() {
            let latest = exporters
                .values()
                .filter_map(|export| Some((export.active.as_ref()?, export.first_seen)))
                .min_by_key(|(claim, first_seen)| (Reverse(claim.term), *first_seen));
            if let Some((claim, _)) = latest {
                self.claims.insert(service.clone(), claim.clone());
            }
        }
    }

    /// Takes the claims that an agent has kept. A cluster that may export a service could also
    /// promote itself, so it gains no right.
    pub(super) fn merge_claims(&mut self, registration: &Registration, changed: &mut Vec<ItemKey>) {
        if !self.supports_claims() {
            return;
        }

        let grant = self.grant_of(&registration.cluster);
        for (service, claim) in &registration.claims {
            let has_room = self.vips.contains_key(service)
                || self.claims.len() < self.vip_ranges.capacity() as usize;
            if has_room && grant.allows(&service.namespace) {
                self.offer_claim(service, claim.clone(), changed);
            }
        }
    }

    /// Records the claim of an export that is about to be stored. Returns the claim to store with
    /// it.
    pub(super) fn resolve_claim(
        &mut self,
        new: &Export,
        changed: &mut Vec<ItemKey>,
    ) -> Option<ActiveCluster> {
        if !self.supports_claims() {
            return new.active.clone();
        }

        let service = &new.service;
        let Some(mut claim) = new.active.clone() else {
            if self
                .exports_of(service)
                .all(|it| it.cluster == new.cluster || it.active.is_none())
            {
                self.claims.remove(service);
            }
            return None;
        };

        // Scopes can hide older exports from the exporter.
        if claim.term == 0
            && let Some(initial) = ActiveCluster::initial(self.exports_of(service))
        {
            claim = initial;
        }

        self.offer_claim(service, claim, changed);
        self.claims.get(service).cloned()
    }

    /// Of two claims with one term, the first stays.
    fn offer_claim(
        &mut self,
        service: &ServiceId,
        offered: ActiveCluster,
        changed: &mut Vec<ItemKey>,
    ) {
        let compares_ranks = self.supports_limits();
        let claim = self.claims.get_or_insert_with(service, || offered.clone());
        let is_later = if compares_ranks {
            offered.rank() > claim.rank()
        } else {
            offered.term > claim.term
        };
        if is_later {
            *claim = offered;
        }

        for (cluster, export) in self.exports.get_mut(service).into_iter().flatten() {
            if export.active.as_ref().is_some_and(|active| active != claim) {
                Arc::make_mut(export).active = Some(claim.clone());
                changed.push(ItemKey::Export(service.clone(), cluster.clone()));
            }
        }
    }
}
