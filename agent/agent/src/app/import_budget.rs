//! Removes the exports that exceed the [budget](agent_imports::budget) of their cluster from the
//! view.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_imports::budget::over_budget;
use federation_model::{ClusterId, FederationView, ItemKey, ServiceId};

/// The result for the last view.
#[derive(Debug, Default)]
pub(super) struct ImportBudget {
    received: Arc<FederationView>,
    admitted: Arc<FederationView>,
    left_out: BTreeSet<(ClusterId, ServiceId)>,
}

impl ImportBudget {
    /// The same view gives the same pointer.
    pub(super) fn admit(
        &mut self,
        view: &Arc<FederationView>,
        own: &ClusterId,
    ) -> Arc<FederationView> {
        if !Arc::ptr_eq(view, &self.received) {
            let left_out = over_budget(view, own);
            if let Some((cluster, service)) = left_out.difference(&self.left_out).next() {
                tracing::warn!(
                    %cluster, %service, exports = left_out.len(),
                    "ignoring exports: the ports × gateways × identities of their cluster exceed its budget; remove some"
                );
            }

            let mut admitted = Arc::clone(view);
            for (cluster, service) in &left_out {
                Arc::make_mut(&mut admitted)
                    .remove(&ItemKey::Export(service.clone(), cluster.clone()));
            }

            *self = Self {
                received: Arc::clone(view),
                admitted,
                left_out,
            };
        }

        Arc::clone(&self.admitted)
    }
}
