//! Puts, patches and withdraws exports.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Outcome, State};
use crate::endpoint_list::{EndpointKey, ExportPatch};
use crate::export::{Export, ExportKind};
use crate::ids::{ClusterId, Generation, ServiceId, UnixMillis};
use crate::item::ItemKey;
use crate::recovery::Recovery;
use crate::rejection::Rejection;

impl State {
    /// The export that a patch results in.
    pub(super) fn patched(
        &self,
        base: Generation,
        patch: &ExportPatch,
    ) -> Result<Export, Rejection> {
        let Export {
            service,
            cluster,
            generation,
            ..
        } = &patch.export;
        let present = self.export(service, cluster);

        // A repeated command finds its own result.
        let applicable =
            present.filter(|present| [base, *generation].contains(&present.generation));

        applicable
            .and_then(|present| patch.apply(present))
            .ok_or_else(|| {
                stale(
                    service,
                    base,
                    present.map_or(Generation(0), |present| present.generation),
                )
            })
    }

    /// The endpoints in which the present version of an export differs from `old`. `None` if a
    /// watcher cannot patch `old`, because it may not have seen it, or no patch leads to the
    /// present version.
    pub(super) fn changed_endpoints(&self, old: &Export) -> Option<Vec<EndpointKey>> {
        let new = self
            .export(&old.service, &old.cluster)
            .filter(|new| new.scope == old.scope)?;
        old.changed_endpoints(new)
    }

    pub(super) fn put_export(
        &mut self,
        at: UnixMillis,
        new: &Export,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        new.check_bounds()?;
        self.check_grant(new)?;
        let present = self.export(&new.service, &new.cluster).cloned();
        let present = present.as_ref();
        if let Some(present) = present.filter(|p| p.generation > new.generation) {
            return Err(stale(&new.service, new.generation, present.generation));
        }

        let withdrawn = self
            .sessions
            .get(&new.cluster)
            .map(|session| &session.withdrawn);
        if present.is_none()
            && let Some(until) = withdrawn.and_then(|withdrawn| withdrawn.until(&new.service))
            && until >= new.generation
        {
            return Err(stale(&new.service, new.generation, until));
        }

        let gets_vip =
            new.kind == ExportKind::ClusterSetIp && !self.vips.contains_key(&new.service);
        if gets_vip {
            self.assign_vip(&new.service)?;
        }

        if present.is_none() && self.supports_limits() {
            self.reveal_drains(&new.service);
        }

        self.unused_vips.remove(&new.service);
        if let Some(session) = self.sessions.get_mut(&new.cluster) {
            session.withdrawn.remove(&new.service);
        }

        let first_seen = present.map_or_else(
            || self.first_seen_of_new_export(&new.service, at),
            |p| p.first_seen,
        );
        let mut stored = Export {
            first_seen,
            recovery: present.map_or(Recovery::Stable, |present| present.recovery_of(new, at)),
            active: self.resolve_claim(new, changed),
            ..new.clone()
        };
        if !self.supports_claims() {
            stored = as_release_0_4_stores(stored, present.map(Arc::as_ref), at);
        }

        let unchanged = present.is_some_and(|present| present.same_content(&stored));
        let exporters = self.exports.get_or_insert_with(&new.service, BTreeMap::new);
        exporters.insert(new.cluster.clone(), Arc::new(stored));

        if !unchanged {
            // List the VIP first, so that importers get the address before the service. Its
            // visibility depends on the scope of the exports.
            if gets_vip || present.is_none_or(|present| present.scope != new.scope) {
                changed.push(ItemKey::Vip(new.service.clone()));
                previous_exports.extend(present.cloned());
            }
            changed.push(ItemKey::Export(new.service.clone(), new.cluster.clone()));
        }

        Ok(())
    }

    /// The oldest export wins conflicts, so a new export must be the youngest, also after the clock
    /// has stepped back.
    fn first_seen_of_new_export(&self, service: &ServiceId, at: UnixMillis) -> UnixMillis {
        let others = self
            .exports
            .get(service)
            .into_iter()
            .flat_map(BTreeMap::values);
        match others.map(|other| other.first_seen).max() {
            Some(latest) if latest > at && self.supports_ageing() => latest.plus(1),
            _ => at,
        }
    }

    pub(super) fn remove_export(
        &mut self,
        cluster: &ClusterId,
        service: &ServiceId,
        generation: Generation,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        let present = self.export(service, cluster).cloned();
        if let Some(present) = present
            .as_ref()
            .filter(|present| present.generation > generation)
        {
            return Err(stale(service, generation, present.generation));
        }

        // Record the withdrawal even if the export is missing: the export command may still arrive.
        if let Some(session) = self.sessions.get_mut(cluster) {
            session.withdrawn.record(service, generation);
        }

        let Some(present) = present else {
            return Ok(());
        };

        if let Some(exporters) = self.exports.get_mut(service) {
            exporters.remove(cluster);
            if exporters.is_empty() {
                self.exports.remove(service);
            }
        }

        previous_exports.push(present);
        changed.push(ItemKey::Export(service.clone(), cluster.clone()));
        changed.push(ItemKey::Vip(service.clone()));
        Ok(())
    }
}

/// Until all servers are upgraded, each must compute the same state as a server of release 0.4.
fn as_release_0_4_stores(mut export: Export, present: Option<&Export>, at: UnixMillis) -> Export {
    if let Some(present) = present {
        export.recovery = present
            .recovery
            .observe_endpoints(present.ready(), export.ready(), at);
    }
    export.is_terminating = false;
    export.routes.clear();
    export
}

fn stale(service: &ServiceId, given: Generation, present: Generation) -> Rejection {
    Rejection::StaleGeneration {
        service: service.clone(),
        given,
        present,
    }
}
