//! Removes the exports that exceed the [budget](agent_imports::budget) from the view.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_imports::budget::{Budget, ExportKey};
use federation_model::{ClusterId, FederationView, ItemKey};
use tokio::sync::watch;

/// The result for the last view.
#[derive(Debug)]
pub(crate) struct ImportBudget {
    budget: Budget,
    received: Arc<FederationView>,
    admitted: Arc<FederationView>,
    left_out: watch::Sender<BTreeSet<ExportKey>>,
}

impl ImportBudget {
    /// `left_out` gets the exports that do not fit into `bytes`.
    pub(crate) fn new(bytes: usize, left_out: watch::Sender<BTreeSet<ExportKey>>) -> Self {
        Self {
            budget: Budget::new(bytes),
            received: Arc::default(),
            admitted: Arc::default(),
            left_out,
        }
    }

    /// The same view gives the same pointer.
    pub(crate) fn admit(
        &mut self,
        view: &Arc<FederationView>,
        own: &ClusterId,
    ) -> Arc<FederationView> {
        if !Arc::ptr_eq(view, &self.received) {
            let left_out = self.budget.left_out(view, own);
            if let Some((cluster, service)) = left_out.difference(&self.left_out.borrow()).next() {
                tracing::warn!(
                    %cluster, %service, exports = left_out.len(),
                    "ignoring exports: they exceed the share of their cluster in the memory for imports; remove some, or raise the memory limit"
                );
            }

            let mut admitted = Arc::clone(view);
            for (cluster, service) in &left_out {
                Arc::make_mut(&mut admitted)
                    .remove(&ItemKey::Export(service.clone(), cluster.clone()));
            }

            self.received = Arc::clone(view);
            self.admitted = admitted;
            self.left_out.send_replace(left_out);
        }

        Arc::clone(&self.admitted)
    }
}
