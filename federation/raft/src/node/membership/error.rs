//! Errors of membership changes, each with the next step.

use std::time::Duration;

use federation_model::ServerId;
use serde::{Deserialize, Serialize};

/// Why a change of the members or of the leader failed. The text includes the next step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MembershipError {
    /// There is no leader.
    #[error("no server led within {waited:?}; a majority of the voters must run")]
    NoLeader {
        /// How long the caller waited.
        waited: Duration,
    },
    /// Another change is in progress.
    #[error("another membership change is in progress; try again when it is done")]
    InProgress,
    /// The server is not a member.
    #[error("server {0} is not a member; see isthmus members list")]
    NotAMember(ServerId),
    /// The server was removed and added again after the request was sent.
    #[error("server {0} was replaced after this request; check isthmus members list and try again")]
    Replaced(ServerId),
    /// The server is a member with another data directory or address.
    #[error(
        "server {0} is already a member, with other data or another address; run isthmus members remove {0} first"
    )]
    IsMember(ServerId),
    /// Another member has the address.
    #[error("{address} is the address of server {by}; give each server its own address")]
    AddressInUse {
        address: String,
        /// The member with this address.
        by: ServerId,
    },
    /// The group has the largest allowed size.
    #[error("the group has {max} members, which is the maximum; remove one first")]
    TooMany {
        /// The maximum.
        max: usize,
    },
    /// The new server does not answer.
    #[error(
        "server {server} does not answer at {address} ({problem}); start it with join = true, then add it again"
    )]
    #[serde(rename = "Silent")]
    Unreachable {
        /// The new server.
        server: ServerId,
        address: String,
        /// The cause.
        problem: String,
    },
    /// The new server is not empty.
    #[error(
        "the data directory of server {server} at {address} is not empty; stop the server, empty the directory, start \
         the server with join = true and add it again"
    )]
    HasData {
        /// The new server.
        server: ServerId,
        address: String,
    },
    /// The learner lacks too many entries. As a voter, it would delay every write.
    #[error(
        "server {server} is {entries} entries behind the leader, and at most {bound} are allowed; wait, then promote \
         it again"
    )]
    Behind {
        /// The learner.
        server: ServerId,
        /// Number of missing entries.
        entries: u64,
        /// Allowed number of missing entries.
        bound: u64,
    },
    /// A group needs a voter.
    #[error("server {0} is the last voter; add and promote another server first")]
    LastVoter(ServerId),
    /// No majority would be left to commit changes.
    #[error(
        "only {answering} voters would answer after this change, and {needed} are needed; first restart or remove the \
         servers that do not answer: {}",
        list(unreachable)
    )]
    TooFew {
        /// Voters that would answer.
        answering: usize,
        /// The required majority.
        needed: usize,
        /// Voters that do not answer now.
        #[serde(rename = "silent")]
        unreachable: Vec<ServerId>,
    },
    /// Only a voter can lead.
    #[error("server {0} is not a voter; run isthmus members promote {0} first")]
    NotAVoter(ServerId),
    /// No other voter can lead.
    #[error("no other voter answers; restart one, or promote a learner")]
    NoSuccessor,
    /// The chosen server did not become the leader in time.
    #[error("server {target} did not become the leader; {} leads; try again", or_none(*leader))]
    #[serde(rename = "NotTaken")]
    TransferFailed {
        /// The chosen server.
        target: ServerId,
        /// The present leader.
        leader: Option<ServerId>,
    },
    /// The leader did not confirm the change in time.
    #[error(
        "the change was not committed within {waited:?} and may still happen; see isthmus members list"
    )]
    Uncommitted {
        /// How long the caller waited.
        waited: Duration,
    },
    /// No server returns it. It remains because the recorded format of release 0.5 has it.
    #[error(
        "server {0} leads and is too old to change members; upgrade it, or stop it so that another one leads"
    )]
    OldLeader(ServerId),
    /// The server is shutting down.
    #[error("this server is stopping; send the request to another one")]
    Stopped,
}

impl MembershipError {
    /// The reason for metrics and programs.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoLeader { .. } => "no_leader",
            Self::InProgress => "in_progress",
            Self::NotAMember(_) => "not_a_member",
            Self::Replaced(_) => "replaced",
            Self::IsMember(_) => "is_member",
            Self::AddressInUse { .. } => "address_in_use",
            Self::TooMany { .. } => "too_many_members",
            Self::Unreachable { .. } => "silent",
            Self::HasData { .. } => "has_data",
            Self::Behind { .. } => "behind",
            Self::LastVoter(_) => "last_voter",
            Self::TooFew { .. } => "too_few_voters",
            Self::NotAVoter(_) => "not_a_voter",
            Self::NoSuccessor => "no_successor",
            Self::TransferFailed { .. } => "not_taken",
            Self::Uncommitted { .. } => "uncommitted",
            Self::OldLeader(_) => "old_leader",
            Self::Stopped => "stopping",
        }
    }
}

fn list(servers: &[ServerId]) -> String {
    let all: Vec<String> = servers.iter().map(ToString::to_string).collect();
    all.join(", ")
}

fn or_none(leader: Option<ServerId>) -> String {
    leader.map_or_else(
        || "no server".to_owned(),
        |leader| format!("server {leader}"),
    )
}
