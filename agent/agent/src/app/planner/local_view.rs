//! Computes the exports of this cluster from its objects.

use std::sync::Arc;

use agent_plan::mesh::{self, EndToEndRollout, MeshObjects, PeerPolicies, Peers};
use agent_plan::{LocalView, LocalViewBuilder};
use agent_policy::{RootNamespaces, SecurityPolicies};
use federation_model::{ClusterId, FederationView, TrustDomain, UnixMillis};
use tokio::sync::watch;

use crate::app::shared_policies::SharedPolicies;
use crate::source::SourceState;

/// Keeps the [`LocalView`] until the objects change.
#[derive(Debug)]
pub(in crate::app) struct LocalViewCache {
    builder: LocalViewBuilder,
    sidecars: Option<Sidecars>,
    source: Option<Arc<SourceState>>,
    view: Arc<LocalView>,
    /// When the view changes without new input.
    pub(in crate::app) next_change_at: Option<UnixMillis>,
}

/// The pods with a sidecar, to which other clusters connect end to end.
#[derive(Debug)]
pub(in crate::app) struct Sidecars {
    pub(in crate::app) objects: watch::Receiver<Option<Arc<MeshObjects>>>,
    pub(in crate::app) trust_domain: TrustDomain,
    pub(in crate::app) root: RootNamespaces,
    pub(in crate::app) cluster: ClusterId,
    /// Has what the cluster published before the agent started.
    pub(in crate::app) view: watch::Receiver<Arc<FederationView>>,
    pub(in crate::app) rollout: EndToEndRollout,
    pub(in crate::app) shared_policies: watch::Receiver<SharedPolicies>,
}

impl LocalViewCache {
    pub(in crate::app) fn new(builder: LocalViewBuilder, sidecars: Option<Sidecars>) -> Self {
        Self { builder, sidecars, source: None, view: Arc::default(), next_change_at: None }
    }

    /// Returns the same pointer if the exports did not change.
    pub(in crate::app) fn get(&mut self, source: &Arc<SourceState>, now: UnixMillis) -> Arc<LocalView> {
        let is_due = self.next_change_at.is_some_and(|at| at <= now)
            || self.sidecars.as_ref().is_some_and(|sidecars| {
                sidecars.objects.has_changed().unwrap_or(false)
                    || sidecars.shared_policies.has_changed().unwrap_or(false)
            });
        if is_due || !self.source.as_ref().is_some_and(|last| Arc::ptr_eq(last, source)) {
            let mut view = self.builder.build(&source.objects, now);
            self.next_change_at =
                self.sidecars.as_mut().and_then(|sidecars| sidecars.apply(&mut view, source, now));
            if view != *self.view {
                self.view = Arc::new(view);
            }
            self.source = Some(Arc::clone(source));
        }
        Arc::clone(&self.view)
    }

    /// Waits until the policies of other clusters are known.
    pub(in crate::app) async fn loaded(&mut self) {
        if let Some(sidecars) = &self.sidecars {
            // Ends with an error when the agent stops.
            let _ = sidecars.shared_policies.clone().wait_for(Option::is_some).await;
        }
    }

    /// Waits until pods with a sidecar change, or the policies of other clusters.
    pub(in crate::app) async fn changed(&mut self) {
        let Some(sidecars) = &self.sidecars else { return std::future::pending().await };
        // Seen only by `get`.
        let (mut objects, mut policies) = (sidecars.objects.clone(), sidecars.shared_policies.clone());
        tokio::select! {
            Ok(()) = objects.changed() => {}
            Ok(()) = policies.changed() => {}
            else => std::future::pending().await,
        }
    }
}

impl Sidecars {
    fn apply(&mut self, view: &mut LocalView, source: &SourceState, now: UnixMillis) -> Option<UnixMillis> {
        let next_change_at = self.apply_pods(view, source, now);
        mesh::share_policies(view, &source.objects);
        let shared = self.shared_policies.borrow_and_update().clone().unwrap_or_default();
        let access = SecurityPolicies {
            shared: shared.as_ref().clone(),
            ..mesh::access_policies(&source.objects, &self.root)
        };
        mesh::add_gateway_access(view, &source.objects, &access);
        next_change_at
    }

    /// Subsets and end-to-end mTLS. `None` also if the pods are not known yet.
    fn apply_pods(
        &mut self,
        view: &mut LocalView,
        source: &SourceState,
        now: UnixMillis,
    ) -> Option<UnixMillis> {
        let Some(objects) = self.objects.borrow_and_update().clone() else {
            let published = Arc::clone(&self.view.borrow());
            EndToEndRollout::keep(view, &source.objects, |id| {
                published.exports.get(id)?.get(&self.cluster).map(AsRef::as_ref)
            });
            return None;
        };
        let policies = PeerPolicies::new(&source.objects.peer_authentications, &self.root);
        let peers = Peers::new(&objects, &policies, &self.trust_domain);
        let rules = mesh::destination_rules(&source.objects.destination_rules, &self.root);
        mesh::add_subsets(view, &rules, &peers);
        self.rollout.apply(view, &source.objects, &peers, &self.trust_domain, now)
    }
}
