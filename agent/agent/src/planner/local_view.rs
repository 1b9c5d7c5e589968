//! Computes the exports of this cluster from its objects.

use std::sync::Arc;

use agent_exports::listing::EndpointLister;
use agent_exports::local::FailingEndpoints;
use agent_exports::{ClusterFacts, DrainedZones, LocalView, LocalViewBuilder, SavedSettings};
use federation_model::{ClusterId, FederationView, UnixMillis};

use super::MeshPlanner;
use crate::source::SourceState;

/// Keeps the [`LocalView`] until the objects, the drains of zones or the results of health checks
/// change, or a pod has not started in time.
#[derive(Debug)]
pub(crate) struct LocalViewCache {
    facts: ClusterFacts,
    builder: LocalViewBuilder,
    lister: EndpointLister,
    source: Option<Arc<SourceState>>,
    view: Arc<LocalView>,
}

impl LocalViewCache {
    pub(crate) fn new(facts: ClusterFacts) -> Self {
        Self {
            builder: LocalViewBuilder::new(facts.clone()),
            lister: EndpointLister::default(),
            facts,
            source: None,
            view: Arc::default(),
        }
    }

    /// See [`LocalViewBuilder::restore`].
    pub(crate) fn restore(&mut self, settings: SavedSettings, view: &FederationView) {
        self.builder.restore(settings, view);
    }

    pub(super) fn take_new_settings(&mut self) -> Option<SavedSettings> {
        self.builder.take_new_settings()
    }

    pub(super) fn next_change_at(&self) -> Option<UnixMillis> {
        self.builder.next_change_at()
    }

    /// See [`EndpointLister::gateways_keep_connections`].
    pub(crate) fn set_gateways_keep_connections(&mut self, keep: bool) {
        if std::mem::replace(&mut self.lister.gateways_keep_connections, keep) != keep {
            self.source = None;
        }
    }

    pub(super) fn set_failing(&mut self, failing: &FailingEndpoints) {
        if self.builder.failing != *failing {
            self.builder.failing.clone_from(failing);
            self.source = None;
        }
    }

    /// See [`LocalViewBuilder::follow_leader`].
    pub(super) fn follow_leader(&mut self, view: &FederationView) {
        if self.builder.follow_leader(view) {
            self.source = None;
        }
    }

    /// Returns the same pointer if the exports did not change.
    pub(crate) fn get(
        &mut self,
        source: &Arc<SourceState>,
        federation: &FederationView,
        mesh: &mut MeshPlanner,
        now: UnixMillis,
    ) -> Arc<LocalView> {
        let is_source_new = self
            .source
            .replace(Arc::clone(source))
            .is_none_or(|last| !Arc::ptr_eq(&last, source));

        let is_mesh_new = mesh.refresh(&source.objects, is_source_new, federation, &self.facts);

        let drained = federation
            .clusters
            .get(&self.facts.cluster)
            .map(DrainedZones::new)
            .unwrap_or_default();

        let is_due = self.next_change_at().is_some_and(|at| at <= now);

        let has_other_networks = has_other_networks(federation, &self.facts.cluster);
        let has_new_settings = drained != self.builder.drained
            || has_other_networks != self.builder.has_other_networks;

        if is_source_new || is_mesh_new || is_due || has_new_settings {
            self.builder.drained = drained;
            self.builder.has_other_networks = has_other_networks;
            let mut view = self.builder.build(&mesh.exportable(&source.objects), now);
            mesh.complete_exports(
                &mut view,
                &mut self.lister,
                &source.objects,
                federation,
                &self.facts,
            );

            if view != *self.view {
                self.view = Arc::new(view);
            }
        }

        Arc::clone(&self.view)
    }
}

/// True also while the view lacks the local cluster, so that a restart withdraws no export.
fn has_other_networks(federation: &FederationView, local: &ClusterId) -> bool {
    let clusters = &federation.clusters;
    clusters
        .get(local)
        .is_none_or(|own| clusters.values().any(|other| other.network != own.network))
}
