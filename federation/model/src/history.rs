//! Tells the histories of a catalog apart. A revision alone does not: servers that start empty,
//! from a backup or from a volume snapshot use the same revisions for other changes.
//!
//! A restore or a detected rollback starts an *incarnation*. Each Raft leader starts a *timeline*.

use std::collections::{BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::drain::DrainScope;
use crate::ids::{ClusterId, Incarnation, Revision, TimelineId, UnixMillis};

/// Number of timelines that the catalog remembers.
const MAX_TIMELINES: usize = 256;

/// The position of a view in the history of the catalog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryPosition {
    pub incarnation: Incarnation,
    /// Zero if the agent or the server has release 0.3 or earlier.
    pub timeline: TimelineId,
    /// Zero if the agent has no view.
    pub revision: Revision,
}

/// How a position relates to the catalog of one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The catalog has passed through this position.
    Ancestor,
    /// The agent has no view that the catalog could continue, and loses nothing with a snapshot.
    Unknown,
    /// The catalog has the same incarnation, but not this position. The server lags, or its data
    /// was rolled back.
    Ahead,
    /// A restore or a rollback has replaced the incarnation of the position.
    EarlierIncarnation,
    /// The server lags, was rolled back, or was replaced by other servers.
    LaterIncarnation,
    /// The position belongs to a catalog that these servers have lost.
    Foreign,
}

/// The incarnations that identify a catalog and its servers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The first incarnation. Restores keep it, and servers that start empty get another one.
    pub founded: Incarnation,
    /// The incarnation of the last restore, or else the first one.
    pub restored: Incarnation,
}

impl Lineage {
    /// Whether an operator has created these servers to replace the servers of `other`.
    pub fn replaces(&self, other: &Self) -> bool {
        self.founded == other.founded && self.restored > other.restored
    }
}

/// The log entries of one Raft leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Timeline {
    id: TimelineId,
    since: Revision,
}

/// The servers have started from an old copy of their data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// When the servers noticed it.
    pub at: UnixMillis,
    /// The cluster whose agent had a later position.
    pub reporter: ClusterId,
}

/// What the catalog records about its own history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    /// Absent during the first incarnation.
    pub(crate) lineage: Option<Lineage>,
    /// Oldest first.
    timelines: VecDeque<Timeline>,
    /// Whether the next batch starts a timeline.
    pub(crate) has_new_leader: bool,
    /// Whether the next batch starts an incarnation.
    pub(crate) is_restoring: bool,
    /// The clusters that have redeemed a token. Their agents may leave another catalog for this
    /// one.
    pub(crate) admitted: BTreeSet<ClusterId>,
    pub(crate) last_rollback: Option<Rollback>,
    /// The drains that a restore or rollback has ended, until an operator repeats or confirms that.
    pub(crate) lost_drains: BTreeSet<(ClusterId, DrainScope)>,
}

impl History {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Starts a timeline. Its id is the time, so that two starts from the same data differ.
    pub(crate) fn start_timeline(&mut self, since: Revision, at: UnixMillis) {
        let last = self.timelines.back().map_or(0, |timeline| timeline.id.0);
        let id = TimelineId(at.0.max(last.saturating_add(1)));

        self.timelines.push_back(Timeline { id, since });
        if self.timelines.len() > MAX_TIMELINES {
            self.timelines.pop_front();
        }
    }

    /// The timeline of `revision`; zero if it is older than all remembered timelines.
    pub(crate) fn timeline_at(&self, revision: Revision) -> TimelineId {
        self.timelines
            .iter()
            .rfind(|timeline| timeline.since <= revision)
            .map(|timeline| timeline.id)
            .unwrap_or_default()
    }

    /// Compares a position of the present incarnation with a catalog at revision `present`.
    pub(crate) fn relate(&self, position: HistoryPosition, present: Revision) -> Relation {
        if position.revision > present {
            return Relation::Ahead;
        }

        let expected = self.timeline_at(position.revision);
        if position.timeline == expected || position.timeline == TimelineId(0) {
            return Relation::Ancestor;
        }

        let is_forgotten = self.timelines.len() == MAX_TIMELINES && expected == TimelineId(0);
        if is_forgotten {
            Relation::Unknown
        } else {
            Relation::Ahead
        }
    }
}
