//! Decides what one watcher receives next. Pure: the catalog and its changes are parameters.

use std::collections::VecDeque;
use std::sync::Arc;

use federation_model::state::{Change, ChangeLog, Position};
use federation_model::{ClusterId, Incarnation, Item, ItemKey, Revision, State};

use super::patches::ExportChange;
use super::snapshots::{SharedSnapshots, SnapshotReader};

/// Number of catalog entries processed at once.
pub(super) const PAGE: usize = 64;

/// The next message to a watcher, not encoded yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "an event is encoded at once")]
pub(super) enum Event {
    /// Starts a snapshot.
    SnapshotBegin,
    /// Adds or replaces an entry.
    Upsert(Item),
    /// Changes an export that the watcher has.
    Patch(ExportChange),
    /// Removes an entry that was deleted or is no longer visible.
    Remove(ItemKey),
    SnapshotEnd(Revision, Incarnation),
    /// Everything up to this revision was sent.
    Progress(Revision),
}

/// The position of one watcher, and what its cluster can see.
#[derive(Debug)]
pub(super) struct Feed {
    cluster: ClusterId,
    stage: Stage,
    /// The watcher has each entry at least as of this revision. The position does not tell: an
    /// entry that changes again moves behind it.
    complete: Revision,
    /// Something was sent after the last [`Event::Progress`].
    progress_due: bool,
    /// Changes processed since the last call of [`Feed::take_processed`], visible or not.
    processed: usize,
}

#[derive(Debug)]
enum Stage {
    /// Starts with a snapshot.
    New,
    /// Sending a snapshot; the last processed entry.
    Snapshot(SnapshotReader, Option<ItemKey>),
    /// Sending changes; everything up to here was sent.
    Changes(Position),
}

/// Whether there is more to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// There may be more.
    More,
    /// Everything up to this revision was sent.
    CaughtUp(Revision),
}

impl Feed {
    /// A watcher that has received everything up to `resume_after`, or nothing.
    pub(super) fn new(cluster: ClusterId, resume_after: Option<Revision>) -> Self {
        let stage = resume_after.map_or(Stage::New, |revision| {
            Stage::Changes(Position::end_of(revision))
        });

        let complete = resume_after.unwrap_or_default();
        Self {
            cluster,
            stage,
            complete,
            progress_due: false,
            processed: 0,
        }
    }

    /// The position in the list of changes; `None` while a snapshot is sent.
    pub(super) fn position(&self) -> Option<Position> {
        match self.stage {
            Stage::Changes(position) => Some(position),
            Stage::New | Stage::Snapshot(..) => None,
        }
    }

    /// Returns the number of processed changes, visible or not, and resets it.
    pub(super) fn take_processed(&mut self) -> usize {
        std::mem::take(&mut self.processed)
    }

    /// Appends the next page of the snapshot to `out`. Returns false outside a snapshot: call
    /// [`Self::next_changes`] then.
    pub(super) fn next_snapshot_page(
        &mut self,
        snapshots: &SharedSnapshots,
        out: &mut VecDeque<Event>,
    ) -> bool {
        let Stage::Snapshot(reader, after) = &mut self.stage else {
            return false;
        };

        let Some(snapshot) = reader.state() else {
            self.stage = Stage::New;
            return false;
        };

        let page: Vec<ItemKey> = snapshot.keys_after(after.as_ref()).take(PAGE).collect();
        let is_last_page = page.len() < PAGE;
        for key in page {
            out.extend(snapshot.visible(&self.cluster, &key).map(Event::Upsert));
            *after = Some(key);
        }

        if is_last_page {
            out.push_back(Event::SnapshotEnd(
                snapshot.revision(),
                snapshot.incarnation(),
            ));
            self.complete = snapshot.revision();

            let next = Stage::Changes(Position::end_of(snapshot.revision()));
            if let Stage::Snapshot(reader, _) = std::mem::replace(&mut self.stage, next) {
                drop(snapshot);
                snapshots.close(reader);
            }
        }

        true
    }

    /// Appends the next page of changes to `out`, or starts a snapshot.
    pub(super) fn next_changes(
        &mut self,
        state: &State,
        changes: &ChangeLog,
        snapshots: &SharedSnapshots,
        out: &mut VecDeque<Event>,
    ) -> Next {
        let Stage::Changes(position) = self.stage else {
            return self.start_snapshot(state, changes, snapshots, out);
        };
        let Some(mut after) = changes.after(position) else {
            return self.start_snapshot(state, changes, snapshots, out);
        };

        for (position, change) in after.by_ref().take(PAGE) {
            self.stage = Stage::Changes(position);
            self.processed = self.processed.saturating_add(1);

            let key = change.key();
            let event = match state.visible(&self.cluster, key) {
                Some(item) => match self.patch(&item, change) {
                    Some(patch) => Event::Patch(patch),
                    None => Event::Upsert(item),
                },
                None if change.may_have_been_visible_to(&self.cluster) => {
                    Event::Remove(key.clone())
                }
                None => continue,
            };

            out.push_back(event);
            self.progress_due = true;
        }

        if after.next().is_some() {
            return Next::More;
        }

        let revision = state.revision();
        self.complete = revision;
        self.stage = Stage::Changes(Position::end_of(revision));
        if std::mem::take(&mut self.progress_due) {
            out.push_back(Event::Progress(revision));
        }

        Next::CaughtUp(revision)
    }

    /// Returns the changed endpoints, if the watcher has an earlier version of the export.
    fn patch(&self, item: &Item, change: &Change) -> Option<ExportChange> {
        let Item::Export(export) = item else {
            return None;
        };

        Some(ExportChange {
            export: Arc::clone(export),
            endpoints: change.endpoints_after(self.complete)?.collect(),
        })
    }

    fn start_snapshot(
        &mut self,
        state: &State,
        changes: &ChangeLog,
        snapshots: &SharedSnapshots,
        out: &mut VecDeque<Event>,
    ) -> Next {
        out.push_back(Event::SnapshotBegin);
        self.stage = Stage::Snapshot(snapshots.open(state, changes), None);
        self.progress_due = true;
        Next::More
    }
}

#[cfg(test)]
mod tests;
