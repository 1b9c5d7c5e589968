//! Snapshots of the catalog for new watchers, which then receive the changes since.
//!
//! Watchers that start at about the same time share one snapshot. At most two are kept, however
//! many and however slow the watchers are. A watcher whose snapshot was dropped starts again.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use federation_model::State;
use federation_model::state::{ChangeLog, Position};

/// Maximum age of a snapshot for a new watcher, in changes.
const MAX_CHANGES_SINCE: usize = 4_096;

/// The snapshots in use.
#[derive(Debug, Default)]
pub(super) struct SharedSnapshots {
    /// Newest last.
    snapshots: Mutex<Vec<Snapshot>>,
}

#[derive(Debug)]
struct Snapshot {
    state: Arc<State>,
    readers: Weak<()>,
}

/// A watcher's reference to a snapshot.
#[derive(Debug)]
pub(super) struct SnapshotReader {
    state: Weak<State>,
    _token: Arc<()>,
}

impl SnapshotReader {
    /// The snapshot; `None` if it was dropped.
    pub(super) fn state(&self) -> Option<Arc<State>> {
        self.state.upgrade()
    }
}

impl SharedSnapshots {
    /// Maximum number of snapshots.
    pub(super) const MAX: usize = 2;

    /// Returns a recent snapshot in use, or creates one of the present state.
    pub(super) fn open(&self, state: &State, changes: &ChangeLog) -> SnapshotReader {
        let mut snapshots = self
            .snapshots
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        snapshots.retain(|snapshot| snapshot.readers.strong_count() > 0);

        if let Some(latest) = snapshots.last()
            && is_recent(&latest.state, changes)
            && let Some(readers) = latest.readers.upgrade()
        {
            return SnapshotReader {
                state: Arc::downgrade(&latest.state),
                _token: readers,
            };
        }

        let state = Arc::new(state.clone());
        let token = Arc::new(());
        let reader = SnapshotReader {
            state: Arc::downgrade(&state),
            _token: Arc::clone(&token),
        };

        if snapshots.len() >= Self::MAX {
            snapshots.remove(0);
        }

        snapshots.push(Snapshot {
            state,
            readers: Arc::downgrade(&token),
        });
        reader
    }

    /// Closes a reader and drops unused snapshots.
    pub(super) fn close(&self, reader: SnapshotReader) {
        drop(reader);
        self.snapshots
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|snapshot| snapshot.readers.strong_count() > 0);
    }

    /// Number of snapshots.
    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.snapshots.lock().unwrap().len()
    }
}

fn is_recent(snapshot: &State, changes: &ChangeLog) -> bool {
    changes
        .after(Position::end_of(snapshot.revision()))
        .is_some_and(|mut after| after.nth(MAX_CHANGES_SINCE).is_none())
}
