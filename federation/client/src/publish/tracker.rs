//! Tracks the state of each published item and decides which message to send next. Does no I/O.

mod repair;
mod responses;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_api::federation as wire;
use federation_model::sorted_lookup::SortedLookup;
use federation_model::{Export, ExportPatch, Generation, ServiceId, UnixMillis};
use tokio::sync::watch;
use wire::publish_request::Message as Request;

use super::Publication;
use super::generations::Generations;
use super::offers::Offers;
use super::queue::{QueuedItem, SendQueue};
use super::status::{ItemState, PublishStatus};

/// A version of an export that the servers have.
type Base = (Generation, Arc<Export>);

/// An export or its withdrawal.
#[derive(Debug)]
struct Entry {
    /// None if the export is to be withdrawn.
    export: Option<Arc<Export>>,
    /// None if the entry has changed since it was last sent. Assigned when it is sent.
    generation: Option<Generation>,
}

/// The servers rejected the cluster's registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RegistrationRefused {
    pub(super) reason: String,
    pub(super) message: String,
}

#[derive(Debug)]
pub(super) struct Tracker {
    publication: Arc<Publication>,
    version: String,
    generations: Generations,
    entries: BTreeMap<ServiceId, Entry>,
    queue: SendQueue,
    /// None until the server has accepted the hello of this stream.
    offers: Option<Offers>,
    /// The last version of each export that this stream has sent or found on the servers.
    bases: BTreeMap<ServiceId, Base>,
    rejected: BTreeSet<QueuedItem>,
    /// Number of messages without a response.
    unanswered: usize,
    /// Number of hellos and bundles among them. Their responses have no generation, so only the
    /// last one counts.
    unanswered_hellos: usize,
    unanswered_bundles: usize,
    status: watch::Sender<PublishStatus>,
}

impl Tracker {
    pub(super) fn new(
        publication: Arc<Publication>,
        version: String,
        status: watch::Sender<PublishStatus>,
    ) -> Self {
        let entry = |export: &Arc<Export>| Entry {
            export: Some(Arc::clone(export)),
            generation: None,
        };

        let entries = publication
            .exports
            .iter()
            .map(|(id, export)| (id.clone(), entry(export)))
            .collect();

        status.send_modify(|status| {
            status.bundle = publication.bundle.as_ref().map(|_| ItemState::Pending);
            status.exports = publication
                .exports
                .keys()
                .map(|id| (id.clone(), ItemState::Pending))
                .collect();
        });

        Self {
            publication,
            version,
            generations: Generations::default(),
            entries,
            queue: SendQueue::default(),
            offers: None,
            bases: BTreeMap::new(),
            rejected: BTreeSet::new(),
            unanswered: 0,
            unanswered_hellos: 0,
            unanswered_bundles: 0,
            status,
        }
    }

    /// Starts a new stream with a hello. The response decides what follows, see
    /// [`Self::hello_accepted`].
    pub(super) fn start_stream(&mut self) {
        self.unanswered = 0;
        self.unanswered_hellos = 0;
        self.unanswered_bundles = 0;
        self.rejected.clear();
        self.queue.clear();
        self.offers = None;
        self.bases.clear();
        self.queue.push(QueuedItem::Hello);

        // The sync point withdraws all exports that this stream does not mention.
        let withdrawn: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, e)| e.export.is_none())
            .map(|(id, _)| id.clone())
            .collect();

        for id in &withdrawn {
            self.entries.remove(id);
        }

        self.status.send_modify(|status| {
            for id in &withdrawn {
                status.exports.remove(id);
            }
        });
    }

    /// Offers all items after the first hello of a stream.
    fn hello_accepted(&mut self) {
        let exported = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.export.is_some());
        let services: Vec<ServiceId> = exported.map(|(id, _)| id.clone()).collect();

        let (offers, numbers) = Offers::new(services);
        self.offers = Some(offers);
        for number in numbers {
            self.queue.push(QueuedItem::Offer(number));
        }
    }

    /// Queues the differences to a new publication.
    pub(super) fn update(&mut self, new: Arc<Publication>) {
        let old = std::mem::replace(&mut self.publication, Arc::clone(&new));
        if old.registration != new.registration {
            self.queue.push(QueuedItem::Hello);
        }

        if old.bundle != new.bundle {
            let state = new.bundle.as_ref().map(|_| ItemState::Pending);
            self.status.send_modify(|status| status.bundle = state);
            if new.bundle.is_some() {
                self.queue.push(QueuedItem::Bundle);
            }
        }

        let mut new_exports = SortedLookup::new(&new.exports);
        for id in old
            .exports
            .keys()
            .filter(|id| new_exports.take(*id).is_none())
        {
            self.update_export(id.clone(), None);
        }

        let mut old_exports = SortedLookup::new(&old.exports);
        for (id, export) in &new.exports {
            if old_exports
                .take(id)
                .is_none_or(|old| !Arc::ptr_eq(old, export))
            {
                self.update_export(id.clone(), Some(export));
            }
        }
    }

    fn update_export(&mut self, id: ServiceId, export: Option<&Arc<Export>>) {
        let unchanged = match (self.entries.get(&id).map(|entry| &entry.export), export) {
            (Some(Some(old)), Some(new)) => Arc::ptr_eq(old, new) || old.same_content(new),
            (Some(None), None) | (None, None) => true,
            _ => false,
        };
        if unchanged {
            return;
        }

        self.entries.insert(
            id.clone(),
            Entry {
                export: export.cloned(),
                generation: None,
            },
        );

        self.status.send_modify(|status| {
            status.exports.insert(id.clone(), ItemState::Pending);
        });
        self.rejected.remove(&QueuedItem::Export(id.clone()));
        self.queue.push(QueuedItem::Export(id));
    }

    /// Whether there are messages to send.
    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Number of messages without a response.
    pub(super) fn unanswered(&self) -> usize {
        self.unanswered
    }

    /// Whether there are rejected items that were not sent again.
    pub(super) fn has_rejected(&self) -> bool {
        !self.rejected.is_empty()
    }

    /// Queues the rejected items again.
    pub(super) fn retry_rejected(&mut self) {
        for item in std::mem::take(&mut self.rejected) {
            self.queue.push(item);
        }
    }

    /// Creates the next message. `on_servers` returns the generation of an export that the servers
    /// have, if known.
    pub(super) fn next_request(
        &mut self,
        now: UnixMillis,
        on_servers: impl Fn(&ServiceId) -> Option<Generation>,
    ) -> Option<wire::PublishRequest> {
        let request = loop {
            match self.queue.pop()? {
                QueuedItem::Hello => {
                    self.unanswered_hellos += 1;
                    let registration = wire::Registration::from(&self.publication.registration);
                    break Request::Hello(wire::Registration {
                        version: self.version.clone(),
                        ..registration
                    });
                }
                QueuedItem::Bundle => {
                    // None if the bundle was removed after it was queued.
                    let Some(bundle) = &self.publication.bundle else {
                        continue;
                    };
                    self.unanswered_bundles += 1;
                    break Request::Bundle(bundle.into());
                }
                QueuedItem::Offer(number) => {
                    let Some(offers) = &mut self.offers else {
                        continue;
                    };

                    let entries = &self.entries;
                    let export =
                        |id: &ServiceId| entries.get(id).and_then(|entry| entry.export.clone());
                    break Request::Offer(offers.send(
                        number,
                        self.publication.bundle.as_ref(),
                        export,
                    ));
                }
                QueuedItem::SyncPoint => break Request::SyncPoint(wire::SyncPoint {}),
                QueuedItem::Export(id) => {
                    let Some(entry) = self.entries.get_mut(&id) else {
                        continue;
                    };

                    let generation = match entry.generation {
                        Some(generation) => generation,
                        None => *entry
                            .generation
                            .insert(self.generations.next(now, on_servers(&id))),
                    };

                    let export = entry.export.clone();
                    let base =
                        self.replace_base(&id, export.clone().map(|export| (generation, export)));

                    break match export {
                        Some(export) => put_or_patch(
                            &Export {
                                generation,
                                ..Export::clone(&export)
                            },
                            base,
                        ),
                        None => Request::Remove(wire::RemoveExport {
                            service: Some((&id).into()),
                            generation: generation.0,
                        }),
                    };
                }
            }
        };

        self.unanswered += 1;
        Some(wire::PublishRequest {
            message: Some(request),
        })
    }

    /// Sets or removes the base for the next patch of an export, and returns the last one.
    fn replace_base(&mut self, id: &ServiceId, base: Option<Base>) -> Option<Base> {
        match base {
            Some(base) => self.bases.insert(id.clone(), base),
            None => self.bases.remove(id),
        }
    }
}

fn put_or_patch(export: &Export, base: Option<Base>) -> Request {
    let patch = base
        .and_then(|(generation, base)| Some((generation, ExportPatch::between(&base, export)?)));

    match patch {
        Some((base, patch)) => Request::Patch(wire::ExportPatch {
            base_generation: base.0,
            ..(&patch).into()
        }),
        None => Request::Put(export.into()),
    }
}

#[cfg(test)]
mod tests;
