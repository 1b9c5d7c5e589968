//! Compares the published exports with the catalog, so that an export returns whatever has removed
//! it.

use federation_model::{FederationView, ServiceId};

use super::Tracker;
use crate::publish::queue::QueuedItem;
use crate::publish::status::ItemState;

impl Tracker {
    /// Queues each committed export that a later `view` lacks.
    pub(in crate::publish) fn repair(&mut self, view: &FederationView) {
        // Until the stream is idle, the states of the items can be those of an earlier stream.
        if self.has_queued() || self.unanswered > 0 {
            return;
        }

        for id in self.missing_in(view) {
            // The removal has used up the generation.
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.generation = None;
            }
            self.replace_base(&id, None);

            self.status.send_modify(|status| {
                status.exports.insert(id.clone(), ItemState::Pending);
            });
            self.queue.push(QueuedItem::Export(id));
        }
    }

    fn missing_in(&self, view: &FederationView) -> Vec<ServiceId> {
        let cluster = &self.publication.registration.cluster;

        let mut missing = Vec::new();
        for (id, state) in &self.status.borrow().exports {
            if let ItemState::Committed { revision, .. } = state
                && *revision <= view.revision
                && view.export(id, cluster).is_none()
            {
                missing.push(id.clone());
            }
        }
        missing
    }
}
