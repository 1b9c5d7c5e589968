//! The status that a server reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use federation_model::{Revision, ServerId};

use super::election::LEADER_GRACE;
use crate::types::Member;

/// The term and its leader, as known to this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// This server.
    pub me: ServerId,
    /// The current term.
    pub term: u64,
    /// The leader, if it is known.
    pub leader: Option<ServerId>,
}

impl Leadership {
    /// Whether this server is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }
}

/// The Raft status of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// The term and its leader.
    pub leadership: Leadership,
    /// The last applied revision.
    pub revision: Revision,
    /// Index of the last entry in the log.
    pub last_log_index: u64,
    /// Index of the last entry in the snapshot; zero without a snapshot.
    pub snapshot_index: u64,
    /// Milliseconds since a quorum last answered. Only the leader knows it.
    pub quorum_millis: Option<u64>,
    /// Size of log and snapshot on disk, in bytes.
    pub disk_bytes: u64,
    /// All members.
    pub members: Vec<MemberStatus>,
    /// The round trips to the other members that answer.
    pub round_trips: BTreeMap<ServerId, Duration>,
    /// The members that do not acknowledge log entries. A follower has them from the leader.
    pub stalled: BTreeSet<ServerId>,
}

impl NodeStatus {
    /// Whether this server has recent evidence of a leader with a majority.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        let is_acknowledged = self
            .quorum_millis
            .is_none_or(|millis| u128::from(millis) <= LEADER_GRACE.as_millis());
        let voters = self
            .members
            .iter()
            .filter(|member| member.role != MemberRole::Learner);
        let stalled = voters
            .clone()
            .filter(|voter| self.stalled.contains(&voter.id));

        self.leadership.leader.is_some() && is_acknowledged && stalled.count() * 2 < voters.count()
    }
}

/// A member, as seen by this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's id.
    pub id: ServerId,
    /// The member's addresses.
    pub member: Member,
    /// The member's role.
    pub role: MemberRole,
    /// Index up to which the member's log matches the leader's. Only the leader knows it.
    pub matched: Option<u64>,
}

/// The Raft role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    Leader,
    /// A voter that follows the leader.
    Follower,
    /// Receives the log and does not vote.
    Learner,
}

/// The progress and version of another member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberInfo {
    /// The last applied revision; zero if the member's version does not report it.
    pub revision: Revision,
    /// The version; empty if the member's version does not report it.
    pub version: String,
    /// The commands that it knows, see `COMMAND_SET`.
    pub command_set: u32,
    /// The round trips to the other members that answer.
    pub round_trips: BTreeMap<ServerId, Duration>,
    /// The members that do not acknowledge log entries. Only the leader reports them.
    pub stalled: BTreeSet<ServerId>,
}
