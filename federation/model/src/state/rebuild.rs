//! Builds a catalog from what the surviving clusters have stored, for `isthmus recover`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use super::merge::LaterDrains;
use crate::bundle::Bundle;
use crate::command::CLAIMS_COMMAND_SET;
use crate::drain::{Drain, DrainScope};
use crate::export::ExportKind;
use crate::ids::{ClusterId, UnixMillis};
use crate::operator_state::{Decision, OperatorState};
use crate::view::FederationView;

/// What the survivors have stored.
#[derive(Debug)]
pub struct Remains<'a> {
    /// The catalog of a surviving server, or a backup. It must have the lineage of `newest`.
    pub backup: Option<State>,
    /// The verified copy with the latest incarnation.
    pub newest: &'a OperatorState,
    /// The verified copies of all survivors.
    pub copies: &'a [OperatorState],
    /// The view of the cluster that gets the server. It also gets the key of the CA, so its word
    /// counts for other clusters.
    pub trusted_view: &'a FederationView,
    /// The views of the other survivors, of which only the VIPs are used.
    pub other_views: &'a [&'a FederationView],
    /// The drains that operators have set without servers.
    pub overrides: BTreeMap<(ClusterId, DrainScope), Drain>,
    /// The clusterset's time, as an agent has continued it.
    pub now: UnixMillis,
}

impl State {
    /// The catalog with the latest decision about each subject.
    pub fn rebuild(remains: Remains<'_>) -> Self {
        let Remains {
            backup,
            newest,
            copies,
            trusted_view,
            other_views,
            overrides,
            now,
        } = remains;

        let mut state = backup.unwrap_or_default();
        state.raise_command_set(CLAIMS_COMMAND_SET);
        state.now = state.now.max(now);
        state.revision = state.revision.max(trusted_view.revision);
        state.incarnation = state.incarnation.max(newest.incarnation);
        state.history.lineage = Some(newest.lineage);
        // A recovery must not wait for the choice about fences.
        state.has_new_defaults = true;
        if !state.has_assigned_vips() {
            state.vip_ranges = newest.vip_ranges;
        }

        // No server has this state yet, so there are no watchers to notify.
        let changed = &mut Vec::new();
        for copy in copies {
            let decisions = state.unknown_decisions(&copy.decisions);
            state.merge_decisions(&decisions, LaterDrains::All, changed, &mut Vec::new());
            state.merge_declared(&copy.declared, changed, &mut Vec::new());
        }
        for view in std::iter::once(&trusted_view).chain(other_views) {
            for service in view.exports.keys() {
                state.reveal_drains(service);
            }
        }
        for ((cluster, scope), drain) in overrides {
            if let Some(service) = scope.service() {
                state.reveal_drains(service);
            }
            state.insert_drain(&cluster, &scope, drain);
            Arc::make_mut(&mut state.decisions).record(
                Decision::Drain {
                    cluster,
                    scope,
                    drain,
                },
                now,
            );
        }

        for view in std::iter::once(&trusted_view).chain(other_views) {
            let vips = view
                .vips
                .iter()
                .map(|(service, vip)| (service.clone(), *vip));
            state.claim_vips(&Vec::from_iter(vips), changed);
        }
        state.fill_placeholders(trusted_view);
        state.adopt_claims();
        state.advance_drains(state.now, changed);
        state
    }

    /// Copies the records, CAs and exports of the members that the catalog knows only by name.
    fn fill_placeholders(&mut self, view: &FederationView) {
        let mut filled = BTreeSet::new();
        for cluster in self.clusters.values_mut() {
            if let Some(seen) = view.clusters.get(&cluster.id)
                && cluster.awaits_agent
                && cluster.trust_domain == seen.trust_domain
            {
                cluster.copy_registration(seen);
                filled.insert(cluster.id.clone());
            }
        }

        let domains = filled
            .iter()
            .filter_map(|id| Some(&self.clusters.get(id)?.trust_domain));
        for domain in domains.chain(self.relationships.keys()) {
            if let Some(bundle) = view.bundles.get(domain) {
                let published = Bundle {
                    rotation: None,
                    revoked: BTreeSet::new(),
                    federated: false,
                    ..bundle.clone()
                };
                self.bundles.insert(domain.clone(), published);
            }
        }

        for export in view
            .exports
            .values()
            .flat_map(|exporters| exporters.values())
        {
            let has_address =
                export.kind == ExportKind::Headless || self.vips.contains_key(&export.service);
            let is_allowed = self.check_grant(export).is_ok();
            if !filled.contains(&export.cluster) || !has_address || !is_allowed {
                continue;
            }

            self.unused_vips.remove(&export.service);
            if let Some(session) = self.sessions.get_mut(&export.cluster) {
                session.withdrawn.remove(&export.service);
            }
            self.exports
                .get_or_insert_with(&export.service, BTreeMap::new)
                .insert(export.cluster.clone(), Arc::clone(export));
        }
    }
}
