//! Follows the policies that other clusters share.

use std::sync::Arc;

use agent_plan::SourceState;
use agent_plan::mesh;
use agent_policy::{AuthorizationPolicy, ByNamespace};
use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, FederationView};
use tokio::sync::watch;

/// The policies of other clusters for pods of this one; `None` until the Services of this cluster are known. Without them, pods would
/// accept what they must refuse.
pub(super) type SharedPolicies = Option<Arc<ByNamespace<AuthorizationPolicy>>>;

/// Updates `policies` until the drain. They change rarely, but the view of the federation changes with every endpoint.
pub(super) async fn follow(
    own: ClusterId,
    mut view: watch::Receiver<Arc<FederationView>>,
    mut source: watch::Receiver<Arc<SourceState>>,
    policies: watch::Sender<SharedPolicies>,
    drain: DrainWatcher,
) {
    loop {
        let state = Arc::clone(&source.borrow_and_update());
        let shared = mesh::shared_policies(&view.borrow_and_update(), &own, &state.objects);
        policies.send_if_modified(|last| {
            let changed = state.loaded && last.as_deref() != Some(&shared);
            if changed {
                *last = Some(Arc::new(shared));
            }
            changed
        });
        tokio::select! {
            Ok(()) = view.changed() => {}
            Ok(()) = source.changed() => {}
            () = drain.wait() => return,
        }
    }
}
