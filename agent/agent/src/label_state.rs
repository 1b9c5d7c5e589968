//! What the agent knows about the labels of Services, for the webhook and for `isthmus analyze`.

use std::sync::Arc;

use agent_mcs::ObservedObjects;
use agent_mcs::content::SliceRole;
use agent_objects::service_labels::LabelInventory;
use agent_objects::service_labels::preview::{Failovers, LabelStatus};
use federation_model::{ClusterId, FederationView};
use tokio::sync::watch;

/// Each replica has this state, also if it does not lead.
#[derive(Debug, Clone)]
pub struct LabelState {
    pub cluster: ClusterId,
    pub inventory: watch::Receiver<Option<Arc<LabelInventory>>>,
    pub observed: watch::Receiver<Arc<ObservedObjects>>,
    pub view: watch::Receiver<Arc<FederationView>>,
}

impl LabelState {
    /// `None` until the objects of the cluster are listed.
    pub(crate) fn inventory(&self) -> Option<Arc<LabelInventory>> {
        self.inventory.borrow().clone()
    }

    pub(crate) fn status(&self) -> Option<LabelStatus> {
        let inventory = self.inventory()?;
        Some(LabelStatus {
            export_by_label: inventory.settings.export_by_label,
            earlier_signs: inventory.earlier_signs(),
            failovers: self.failovers(),
        })
    }

    pub(crate) fn failovers(&self) -> Failovers {
        let view = Arc::clone(&self.view.borrow());
        let mut failovers = Failovers::incoming(&view, &self.cluster);

        let observed = Arc::clone(&self.observed.borrow());
        for content in observed
            .slices
            .values()
            .filter_map(|it| it.content.as_ref())
        {
            if let SliceRole::Failover { service } = &content.role
                && !content.endpoints.is_empty()
            {
                failovers.outgoing.insert(service.clone());
            }
        }

        failovers
    }
}
