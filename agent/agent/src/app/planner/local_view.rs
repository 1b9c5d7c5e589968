//! Computes the exports of this cluster from its objects.

use std::sync::Arc;

use agent_plan::{ClusterFacts, LocalView, LocalViewBuilder};
use federation_model::{FederationView, UnixMillis};

use super::MeshPlanner;
use crate::source::SourceState;

/// Keeps the [`LocalView`] until the objects change.
#[derive(Debug)]
pub(in crate::app) struct LocalViewCache {
    facts: ClusterFacts,
    builder: LocalViewBuilder,
    source: Option<Arc<SourceState>>,
    view: Arc<LocalView>,
    /// When the view changes without new input.
    pub(in crate::app) next_change_at: Option<UnixMillis>,
}

impl LocalViewCache {
    pub(in crate::app) fn new(facts: ClusterFacts) -> Self {
        Self {
            builder: LocalViewBuilder::new(facts.clone()),
            facts,
            source: None,
            view: Arc::default(),
            next_change_at: None,
        }
    }

    /// Returns the same pointer if the exports did not change.
    pub(in crate::app) fn get(
        &mut self,
        source: &Arc<SourceState>,
        federation: &FederationView,
        mut mesh: Option<&mut MeshPlanner>,
        now: UnixMillis,
    ) -> Arc<LocalView> {
        let is_source_new =
            self.source.replace(Arc::clone(source)).is_none_or(|last| !Arc::ptr_eq(&last, source));
        let is_mesh_new = mesh.as_mut().is_some_and(|mesh| {
            mesh.refresh(&source.objects, is_source_new, federation, &self.facts.cluster)
        });
        if is_source_new || is_mesh_new || self.next_change_at.is_some_and(|at| at <= now) {
            let mut view = self.builder.build(&source.objects, now);
            self.next_change_at = mesh.and_then(|mesh| {
                mesh.apply_to_exports(&mut view, &source.objects, federation, &self.facts, now)
            });
            if view != *self.view {
                self.view = Arc::new(view);
            }
        }
        Arc::clone(&self.view)
    }
}
