//! The state of each watch, for `/status`.

use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;

use super::board::Board;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchState {
    /// It is not known yet whether the kind is served.
    #[default]
    Waiting,
    /// The CRD is not installed.
    NotServed,
    /// The kind is not needed.
    #[serde(rename = "not_wanted")]
    NotNeeded,
    /// The objects are being listed.
    Listing,
    /// The watch is established.
    Watching,
    /// The last attempt failed and will be repeated.
    Failing,
    /// The agent has no permission.
    Denied,
}

impl WatchState {
    /// Every state.
    pub const ALL: [Self; 7] = [
        Self::Waiting,
        Self::NotServed,
        Self::NotNeeded,
        Self::Listing,
        Self::Watching,
        Self::Failing,
        Self::Denied,
    ];

    /// The value of metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::NotServed => "not_served",
            Self::NotNeeded => "not_wanted",
            Self::Listing => "listing",
            Self::Watching => "watching",
            Self::Failing => "failing",
            Self::Denied => "denied",
        }
    }
}

/// One watch.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct WatchStatus {
    /// The kind: `endpoint_slices`.
    pub kind: String,
    pub state: WatchState,
    /// Whether a list was completed.
    pub synced: bool,
    /// The last known `resourceVersion`.
    pub version: Option<String>,
    /// Milliseconds since the last event, list or bookmark.
    pub heard_millis_ago: Option<u64>,
    /// Number of objects.
    pub objects: usize,
    /// The last error, with the next step.
    pub problem: Option<String>,
}

/// The present state of all watches. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct SourceStatus {
    board: Arc<Mutex<Board>>,
    heartbeat_problem: Arc<Mutex<Option<String>>>,
}

impl SourceStatus {
    /// Every watch.
    pub fn watches(&self) -> Vec<WatchStatus> {
        let board = self.board.lock().unwrap_or_else(PoisonError::into_inner);
        let statuses = board.iter().map(|(kind, progress)| WatchStatus {
            kind: kind.label(),
            state: progress.state,
            synced: progress.synced,
            version: progress.version.clone(),
            heard_millis_ago: progress
                .last_event
                .map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)),
            objects: progress.objects,
            problem: progress.error.as_ref().map(ToString::to_string),
        });

        statuses.collect()
    }

    /// Why the last periodic read has failed. The objects may then be stale, even if all watches
    /// are established.
    pub fn heartbeat_problem(&self) -> Option<String> {
        self.heartbeat_problem
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(super) fn set_heartbeat_problem(&self, problem: Option<String>) {
        *self
            .heartbeat_problem
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = problem;
    }

    pub(super) fn set(&self, board: &Board) {
        self.board
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(board);
    }
}
