//! The exports of this cluster, with the inputs besides its objects, and what the agent saves of
//! them.

use std::future::pending;
use std::sync::Arc;

use agent_exports::LocalView;
use agent_translate::failover::LastPods;
use agent_view::Learned;
use federation_model::{FailoverInputs, FederationView, UnixMillis};
use tokio::sync::watch;

use super::{LocalViewCache, MeshPlanner};
use crate::health_checks::HealthCheckResults;
use crate::peer_health::rank_alike;
use crate::source::SourceState;
use crate::storage::export_settings::SavedExports;

#[derive(Debug)]
pub(crate) struct Exports {
    pub(crate) views: LocalViewCache,
    pub(crate) health_checks: watch::Receiver<Arc<HealthCheckResults>>,
    /// Whether all gateways keep the idle HTTP/1.1 connections of Envoys.
    pub(crate) keeps_connections: watch::Receiver<bool>,
    /// To the disk.
    pub(crate) saved: watch::Sender<SavedExports>,
}

impl Exports {
    pub(super) fn derive(
        &mut self,
        source: &Arc<SourceState>,
        view: &FederationView,
        mesh: &mut MeshPlanner,
        now: UnixMillis,
    ) -> Arc<LocalView> {
        self.views
            .set_failing(&self.health_checks.borrow_and_update().failing);
        self.views
            .set_gateways_keep_connections(*self.keeps_connections.borrow_and_update());

        self.views.get(source, view, mesh, now)
    }

    /// Starts a write if the settings, the learned state or the order of the links have changed.
    pub(super) fn save(&mut self, learned: Learned, failover: &FailoverInputs) {
        let settings = self.views.take_new_settings();

        self.saved.send_if_modified(|saved| {
            let has_changed = settings.is_some()
                || saved.learned != learned
                || !rank_alike(&saved.links, &failover.links);

            saved.links.clone_from(&failover.links);
            saved.learned = learned;
            if let Some(settings) = settings {
                saved.settings = settings;
            }
            has_changed
        });
    }

    /// Starts a write if the pods have changed.
    pub(super) fn save_pods(&self, pods: &LastPods) {
        self.saved.send_if_modified(|saved| {
            std::mem::replace(&mut saved.last_pods, pods.clone()) != *pods
        });
    }

    /// Waits for a changed input.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.health_checks.changed() => {}
            Ok(()) = self.keeps_connections.changed() => {}
            else => pending().await,
        }
    }
}
