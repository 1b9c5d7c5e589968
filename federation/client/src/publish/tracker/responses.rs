//! Handles the servers' responses.

use std::sync::Arc;

use federation_api::{UNKNOWN_BASE, federation as wire};
use federation_model::{Generation, Revision, ServiceId};
use wire::publish_response::Message as Response;
use wire::subject::Subject;

use super::{RegistrationRefused, Tracker};
use crate::publish::offers::Offers;
use crate::publish::queue::QueuedItem;
use crate::publish::status::ItemState;

impl Tracker {
    /// Updates the status with a response. Ignores responses about items that have changed since
    /// they were sent.
    pub(in crate::publish) fn handle_response(
        &mut self,
        response: wire::PublishResponse,
    ) -> Result<(), RegistrationRefused> {
        self.unanswered = self.unanswered.saturating_sub(1);

        let (subject, state) = match response.message {
            Some(Response::Compared(compared)) => {
                self.offer_answered(compared);
                return Ok(());
            }
            Some(Response::Committed(committed)) => {
                if self.offers.is_none() && is_hello(committed.subject.as_ref()) {
                    self.hello_accepted();
                }

                let generation = Generation(committed.generation);
                let revision = Revision(committed.revision);
                (
                    committed.subject,
                    ItemState::Committed {
                        generation,
                        revision,
                    },
                )
            }
            Some(Response::Refused(refused)) => {
                let generation = Generation(refused.generation);
                let reason = refused.reason;
                let message = refused.message;

                (
                    refused.subject,
                    ItemState::Refused {
                        generation,
                        reason,
                        message,
                    },
                )
            }
            // A response type of a later version.
            None => return Ok(()),
        };

        match subject.and_then(|s| s.subject) {
            Some(Subject::Hello(_)) => return self.hello_answered(state),
            Some(Subject::Bundle(_)) => self.bundle_answered(state),
            Some(Subject::SyncPoint(_)) => self.sync_point_answered(&state),
            Some(Subject::Export(service)) => {
                if let Ok(id) = ServiceId::try_from(service) {
                    self.export_answered(id, state);
                }
            }
            None => {}
        }

        Ok(())
    }

    /// Queues the offered items that the servers do not have. Items that changed after the offer
    /// are queued already. The bundle goes first, so that clients of an export can verify its
    /// cluster.
    fn offer_answered(&mut self, compared: wire::Compared) {
        let Some(offer) = self.offers.as_mut().and_then(Offers::take_answered) else {
            return;
        };

        let revision = Revision(compared.revision);

        if offer.bundle.is_some() && offer.bundle == self.publication.bundle {
            if compared.bundle_same {
                let state = ItemState::Committed {
                    generation: Generation(0),
                    revision,
                };
                self.status
                    .send_modify(|status| status.bundle = Some(state));
            } else {
                self.queue.push(QueuedItem::Bundle);
            }
        }

        // Exports without a result are sent; surplus results are ignored.
        let results = compared
            .exports
            .into_iter()
            .map(Some)
            .chain(std::iter::repeat(None));

        let mut committed = Vec::new();
        for ((id, export), result) in offer.exports.into_iter().zip(results) {
            let on_servers = result.and_then(|known| known.generation).map(Generation);
            if let Some(generation) = on_servers {
                self.generations.observe(generation);
            }

            let Some(entry) = self.entries.get_mut(&id) else {
                continue;
            };

            if !entry
                .export
                .as_ref()
                .is_some_and(|current| Arc::ptr_eq(current, &export))
            {
                continue;
            }

            match on_servers {
                Some(generation) if result.is_some_and(|known| known.same) => {
                    entry.generation = Some(generation);
                    self.replace_base(&id, Some((generation, export)));
                    self.rejected.remove(&QueuedItem::Export(id.clone()));

                    committed.push((
                        id,
                        ItemState::Committed {
                            generation,
                            revision,
                        },
                    ));
                }
                _ => {
                    // Keeps the generation only if it is above that on the servers.
                    entry.generation = entry
                        .generation
                        .filter(|own| on_servers.is_none_or(|other| *own > other));
                    self.queue.push(QueuedItem::Export(id));
                }
            }
        }

        self.status
            .send_modify(|status| status.exports.extend(committed));
        if self.offers.as_ref().is_some_and(Offers::is_done) {
            self.queue.push(QueuedItem::SyncPoint);
        }
    }

    fn hello_answered(&mut self, state: ItemState) -> Result<(), RegistrationRefused> {
        self.unanswered_hellos = self.unanswered_hellos.saturating_sub(1);

        let result = match &state {
            ItemState::Refused {
                reason, message, ..
            } => Err(RegistrationRefused {
                reason: reason.clone(),
                message: message.clone(),
            }),
            _ => Ok(()),
        };

        if self.unanswered_hellos == 0 {
            self.status
                .send_modify(|status| status.registration = state);
        }

        result
    }

    fn bundle_answered(&mut self, state: ItemState) {
        self.unanswered_bundles = self.unanswered_bundles.saturating_sub(1);
        if self.unanswered_bundles > 0 || self.publication.bundle.is_none() {
            return;
        }

        if matches!(state, ItemState::Refused { .. }) {
            self.rejected.insert(QueuedItem::Bundle);
        }

        self.status
            .send_modify(|status| status.bundle = Some(state));
    }

    fn sync_point_answered(&mut self, state: &ItemState) {
        match state {
            ItemState::Committed { revision, .. } => {
                self.status
                    .send_modify(|status| status.synced = Some(*revision));
            }
            ItemState::Refused { .. } => {
                self.rejected.insert(QueuedItem::SyncPoint);
            }
            ItemState::Pending => {}
        }
    }

    fn export_answered(&mut self, id: ServiceId, state: ItemState) {
        let (ItemState::Committed { generation, .. } | ItemState::Refused { generation, .. }) =
            &state
        else {
            return;
        };

        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };
        if entry.generation != Some(*generation) {
            return;
        }

        match &state {
            ItemState::Committed { .. } if entry.export.is_none() => {
                self.entries.remove(&id);
                self.status.send_modify(|status| {
                    status.exports.remove(&id);
                });
                return;
            }
            ItemState::Refused { reason, .. } if reason == UNKNOWN_BASE => {
                self.replace_base(&id, None);
                self.queue.push(QueuedItem::Export(id));
                return;
            }
            ItemState::Refused { reason, .. } => {
                if reason == "stale_generation" {
                    entry.generation = None;
                }
                self.replace_base(&id, None);
                self.rejected.insert(QueuedItem::Export(id.clone()));
            }
            _ => {}
        }

        self.status.send_modify(|status| {
            status.exports.insert(id, state);
        });
    }
}

fn is_hello(subject: Option<&wire::Subject>) -> bool {
    matches!(
        subject.and_then(|s| s.subject.as_ref()),
        Some(Subject::Hello(_))
    )
}
