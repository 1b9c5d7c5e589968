//! Assembles views from watch messages. A view is complete at the end of a snapshot and at each
//! `Progress`.

use std::cmp::Ordering;
use std::sync::Arc;

use federation_api::convert::ConvertError;
use federation_api::convert::item::decoded;
use federation_api::federation as wire;
use federation_model::{
    FederationView, HistoryPosition, Incarnation, ItemKey, Revision, TimelineId, UnixMillis,
};
use wire::watch_response::Message;

/// Maximum number of items in a snapshot.
pub(super) const MAX_ITEMS: usize = 1_000_000;

/// An invalid message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AssemblerError {
    /// An item cannot be decoded.
    InvalidItem(ConvertError),
    /// The message violates the protocol.
    Protocol(&'static str),
}

/// The result of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// The view is not complete yet.
    Incomplete,
    /// The view is complete up to `revision`. Contains the view if it has changed.
    Complete {
        revision: Revision,
        leader_time: Option<UnixMillis>,
        view: Option<Arc<FederationView>>,
    },
}

#[derive(Debug)]
enum Mode {
    /// Receives changes to the published view.
    Changes,
    /// Receives a snapshot; has so many items until now.
    Snapshot { items: usize },
}

#[derive(Debug)]
pub(super) struct Assembler {
    published: Arc<FederationView>,
    /// Revision up to which `published` is complete. May be above the view's own, which is that of
    /// its last change.
    revision: Revision,
    /// The timeline of `revision`.
    timeline: TimelineId,
    /// The catalog as the servers have it. `published` differs from it after a restore.
    next: FederationView,
    changed: bool,
    mode: Mode,
    /// Whether `published` lacks something that patches build on.
    needs_snapshot: bool,
    /// [`FederationView::awaits_agents`] of `published`.
    awaits_agents: bool,
}

impl Assembler {
    pub(super) fn new(last_known_good: Arc<FederationView>) -> Self {
        let revision = last_known_good.revision;
        let next = (*last_known_good).clone();
        let needs_snapshot = next.lacks_fields;
        Self {
            timeline: next.timeline,
            awaits_agents: next.awaits_agents(),
            published: last_known_good,
            revision,
            next,
            changed: false,
            mode: Mode::Changes,
            needs_snapshot,
        }
    }

    /// Starts a new stream: discards incomplete changes and returns the position to resume from.
    pub(super) fn start_stream(&mut self) -> (Incarnation, Revision) {
        // Changes do not apply to the data that such a view has kept.
        self.needs_snapshot |= self.published.awaits_agents();

        if self.changed || !matches!(self.mode, Mode::Changes) {
            self.next = (*self.published).clone();
            self.changed = false;
            self.mode = Mode::Changes;
        }

        let revision = if self.needs_snapshot {
            Revision(0)
        } else {
            self.revision
        };
        (self.published.incarnation, revision)
    }

    /// Up to where the published view is complete.
    pub(super) fn position(&self) -> HistoryPosition {
        HistoryPosition {
            incarnation: self.published.incarnation,
            timeline: self.timeline,
            revision: self.revision,
        }
    }

    pub(super) fn apply(&mut self, message: wire::WatchResponse) -> Result<Step, AssemblerError> {
        // Ignores message types of later versions.
        let Some(message) = message.message else {
            return Ok(Step::Incomplete);
        };

        match message {
            Message::SnapshotBegin(_) => {
                self.next = FederationView {
                    operator_state: self.next.operator_state.take(),
                    ..FederationView::default()
                };
                self.mode = Mode::Snapshot { items: 0 };
                Ok(Step::Incomplete)
            }
            Message::Upsert(encoded) => {
                if let Mode::Snapshot { items } = &mut self.mode {
                    *items += 1;
                    if *items > MAX_ITEMS {
                        return Err(AssemblerError::Protocol("the snapshot has too many items"));
                    }
                }

                if let Some(item) = decoded(encoded).map_err(AssemblerError::InvalidItem)? {
                    self.next.upsert(item);
                    self.changed = true;
                }

                Ok(Step::Incomplete)
            }
            Message::Patch(patch) => {
                let patch = patch.try_into().map_err(AssemblerError::InvalidItem)?;
                if !self.next.patch(&patch) {
                    self.needs_snapshot = true;
                    return Err(AssemblerError::Protocol("patch of an unknown export"));
                }

                self.changed = true;
                Ok(Step::Incomplete)
            }
            Message::OperatorState(state) => {
                // Each server has its own signature for the same content.
                let known = self.next.operator_state.as_ref();
                if known.is_none_or(|known| known.payload != state.payload) {
                    self.next.operator_state = Some(Arc::new(state.into()));
                    self.changed = true;
                }
                Ok(Step::Incomplete)
            }
            Message::Remove(key) => {
                if matches!(self.mode, Mode::Snapshot { .. }) {
                    return Err(AssemblerError::Protocol("removal inside a snapshot"));
                }

                if key.key.is_some() {
                    self.next
                        .remove(&ItemKey::try_from(key).map_err(AssemblerError::InvalidItem)?);
                    self.changed = true;
                }

                Ok(Step::Incomplete)
            }
            Message::SnapshotEnd(end) => {
                if !matches!(self.mode, Mode::Snapshot { .. }) {
                    return Err(AssemblerError::Protocol(
                        "end of a snapshot without its start",
                    ));
                }

                let incarnation = Incarnation(end.incarnation);
                let revision = Revision(end.revision);
                if self.is_outdated(incarnation, revision) {
                    return Err(AssemblerError::Protocol(
                        "the snapshot is older than the current view",
                    ));
                }

                self.mode = Mode::Changes;
                self.needs_snapshot = false;
                self.next.incarnation = incarnation;
                self.revision = revision;
                self.timeline = TimelineId(end.timeline);
                self.changed = true;
                Ok(self.complete(None))
            }
            Message::Progress(progress) => {
                if matches!(self.mode, Mode::Snapshot { .. }) {
                    return Err(AssemblerError::Protocol("progress inside a snapshot"));
                }
                if Revision(progress.revision) >= self.revision {
                    self.revision = Revision(progress.revision);
                    self.timeline = TimelineId(progress.timeline);
                }
                Ok(self.complete(Some(UnixMillis(progress.leader_unix_millis))))
            }
        }
    }

    /// Whether a snapshot is older than the published view. A catalog that is older than
    /// incarnations has none, so its snapshots are always accepted after one that had an
    /// incarnation.
    fn is_outdated(&self, incarnation: Incarnation, revision: Revision) -> bool {
        match incarnation.cmp(&self.published.incarnation) {
            Ordering::Less => incarnation != Incarnation(0),
            Ordering::Equal => revision < self.revision,
            Ordering::Greater => false,
        }
    }

    /// A view that only changes endpoints needs no look at each cluster.
    fn keep_through_restore(&mut self, view: &mut FederationView) {
        if self.awaits_agents || view.clusters != self.published.clusters {
            self.awaits_agents = view.awaits_agents();
        }

        view.replaced_servers.clear();
        if self.awaits_agents {
            view.keep_unpublished(&self.published);
            view.keep_replaced_servers(&self.published);
        }
    }

    fn complete(&mut self, leader_time: Option<UnixMillis>) -> Step {
        let mut view = None;
        if self.changed {
            self.changed = false;
            self.next.revision = self.revision;
            self.next.timeline = self.timeline;

            let mut complete = self.next.clone();
            self.keep_through_restore(&mut complete);
            self.published = Arc::new(complete);
            view = Some(Arc::clone(&self.published));
        }

        Step::Complete {
            revision: self.revision,
            leader_time,
            view,
        }
    }
}

#[cfg(test)]
mod tests;
