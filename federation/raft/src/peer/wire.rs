//! The content of each `RaftMessage` payload. Field and variant names are part of the protocol
//! between versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use federation_model::state::Outcome;
use federation_model::{Command, Revision, ServerId};
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::node::fair_queue::Origin;
use crate::node::membership::{MembershipChange, MembershipError};
use crate::types::{LogId, Member, MemberRecord, StoreId, TypeConfig, Vote};

pub(crate) type AppendRequest = AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = Result<AppendEntriesResponse<u64>, RaftError<u64>>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<u64>;
pub(crate) type VoteResult = Result<VoteResponse<u64>, RaftError<u64>>;
pub(crate) type InstallRequest = InstallSnapshotRequest<TypeConfig>;
pub(crate) type InstallResult =
    Result<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>>;
pub(crate) type ProposeResult = Result<Committed, ProposeRefusal>;
pub(crate) type MembershipResult = Result<MembershipChange, MembershipRefusal>;

/// An append request that only carries a vote. Its previous entry exists nowhere, so no log
/// changes.
pub(crate) fn vote_only(vote: Vote) -> AppendRequest {
    let nowhere = LogId::new(vote.leader_id, u64::MAX);
    AppendRequest {
        vote,
        prev_log_id: Some(nowhere),
        entries: Vec::new(),
        leader_commit: None,
    }
}

/// Commands that a follower forwards to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProposeRequest {
    pub(crate) commands: Vec<Command>,
    /// The origins of the commands, in order.
    pub(crate) parts: Vec<Part>,
}

/// Successive commands of one origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) origin: Origin,
    /// Number of commands.
    pub(crate) commands: usize,
}

impl ProposeRequest {
    /// Splits the commands by origin. If the parts do not match the commands, all commands get the
    /// same origin.
    pub(crate) fn split(self) -> Vec<(Origin, Vec<Command>)> {
        let Self {
            mut commands,
            parts,
        } = self;

        let total = parts
            .iter()
            .try_fold(0usize, |sum, part| sum.checked_add(part.commands));
        if total != Some(commands.len()) {
            return vec![(Origin::of(&commands), commands)];
        }

        let mut rest = commands.drain(..);
        parts
            .into_iter()
            .map(|part| (part.origin, rest.by_ref().take(part.commands).collect()))
            .collect()
    }
}

/// Commands that a quorum has on disk and the leader has applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// Revision of the entry with the commands.
    pub revision: Revision,
    /// One outcome per command, in order.
    pub outcomes: Vec<Outcome>,
}

/// Why a server did not commit forwarded commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ProposeRefusal {
    /// It is not the leader, or no longer. The commands may still be committed.
    NotLeader,
    /// Too many proposals are waiting.
    Busy,
    /// The commands are larger than an entry may be.
    TooLarge,
    /// Its disk is full.
    DiskFull,
}

/// Asks for [`ServerInfo`]. Every server answers, member or not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InfoRequest {}

/// The state of a server. With the defaults, the answer of a server that is too old can be read, so
/// that an error can name that server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerInfo {
    /// Its data directory.
    pub(crate) store: StoreId,
    /// Whether it has neither a log nor a vote.
    pub(crate) pristine: bool,
    /// The members with which it would bootstrap a group. Empty if it joins an existing one.
    #[serde(rename = "founders")]
    pub(crate) initial_members: BTreeSet<ServerId>,
    /// The entry with the membership that it knows.
    pub(crate) membership_at: Option<LogId>,
    /// The members in that membership.
    #[serde(rename = "seats")]
    pub(crate) records: BTreeMap<u64, MemberRecord>,
    /// The last applied revision.
    #[serde(default)]
    pub(crate) applied: Revision,
    /// Its version.
    #[serde(default)]
    pub(crate) version: String,
    /// The commands that it knows, see `COMMAND_SET`.
    #[serde(default)]
    pub(crate) command_set: u32,
    #[serde(default)]
    pub(crate) view: GroupView,
}

/// How a server sees the other members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GroupView {
    /// Whether it receives a leader's heartbeats, or leads a quorum itself.
    pub(crate) has_leader: bool,
    /// The end of its log. Only set without a leader.
    pub(crate) last_log_id: Option<LogId>,
    /// The round trips to the members that answer.
    pub(crate) round_trips: BTreeMap<ServerId, Duration>,
    /// On the leader: the members that do not acknowledge entries.
    pub(crate) stalled: BTreeSet<ServerId>,
    /// How long this answer waited for the server's disk and CPU, which is no part of the round
    /// trip.
    pub(crate) handling_time: Duration,
}

/// A change of the members or the leader.
///
/// `store` is the member's data directory as known to the server that received the request. It
/// keeps a late request from affecting a server that has replaced the member. `None` if unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MembershipRequest {
    Add {
        id: ServerId,
        member: Member,
    },
    /// With `only_check`, nothing is changed.
    Promote {
        id: ServerId,
        only_check: bool,
        #[serde(default)]
        store: Option<StoreId>,
    },
    Remove {
        id: ServerId,
        #[serde(default)]
        store: Option<StoreId>,
    },
    Transfer {
        to: Option<ServerId>,
    },
}

/// Why a server did not execute a [`MembershipRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MembershipRefusal {
    /// It is not the leader, or no longer.
    NotLeader,
    /// It is the leader, and the change failed.
    Refused(MembershipError),
}

/// Asks a server to start an election, because the leader has stepped down for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TakeOverRequest {
    /// The vote that the other voters have adopted. It is later than the former leader's, and not
    /// won yet.
    pub(crate) vote: Vote,
}

/// The answer to a [`TakeOverRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TakeOverResponse {
    /// The server has started an election.
    #[serde(rename = "Stands")]
    Started,
    /// The vote is outdated.
    #[serde(rename = "Late")]
    Outdated,
}

#[cfg(test)]
mod previous_release;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::codec::encode;

    fn renew(cluster: &str) -> Command {
        let instance = "0".repeat(32).parse().unwrap();
        Command::RenewLease {
            cluster: cluster.parse().unwrap(),
            instance,
        }
    }

    #[test]
    fn forwarded_commands_are_split_by_origin() {
        let east = renew("east");
        let west = renew("west");
        let commands = vec![
            east.clone(),
            east.clone(),
            west.clone(),
            Command::ExpireLeases,
        ];

        let part = |origin: &Origin, commands| Part {
            origin: origin.clone(),
            commands,
        };
        let of_east = Origin::of(&commands);
        let of_west = Origin::of(&commands[2..]);

        let parts = vec![
            part(&of_east, 2),
            part(&of_west, 1),
            part(&Origin::Others, 1),
        ];

        let split = ProposeRequest {
            commands: commands.clone(),
            parts: parts.clone(),
        }
        .split();

        let expected = [
            (of_east.clone(), vec![east.clone(), east]),
            (of_west, vec![west]),
            (Origin::Others, vec![Command::ExpireLeases]),
        ];
        assert_eq!(split, expected);

        for parts in [
            Vec::new(),
            parts[..2].to_vec(),
            vec![part(&of_east, usize::MAX), part(&of_east, 5)],
        ] {
            let split = ProposeRequest {
                commands: commands.clone(),
                parts,
            }
            .split();
            assert_eq!(split, [(of_east.clone(), commands.clone())]);
        }
    }

    /// Servers of release 0.5 know these names.
    #[test]
    fn names_on_the_wire_are_stable() {
        fn has<T: Serialize>(value: &T, name: &str) -> bool {
            encode(value)
                .unwrap()
                .windows(name.len())
                .any(|bytes| bytes == name.as_bytes())
        }

        let info = ServerInfo {
            store: StoreId(1),
            pristine: true,
            initial_members: BTreeSet::new(),
            membership_at: None,
            records: BTreeMap::new(),
            applied: Revision(0),
            version: String::new(),
            command_set: 0,
            view: GroupView::default(),
        };

        assert!(has(&info, "founders") && has(&info, "seats"));
        assert!(
            has(&TakeOverResponse::Started, "Stands") && has(&TakeOverResponse::Outdated, "Late")
        );

        let unreachable = MembershipError::Unreachable {
            server: ServerId(1),
            address: String::new(),
            problem: String::new(),
        };

        let few = MembershipError::TooFew {
            answering: 1,
            needed: 2,
            unreachable: Vec::new(),
        };

        let failed = MembershipError::TransferFailed {
            target: ServerId(1),
            leader: None,
        };
        assert!(has(&unreachable, "Silent") && has(&few, "silent") && has(&failed, "NotTaken"));
    }
}
