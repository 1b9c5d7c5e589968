//! openraft's type parameters. Only [`Member`] is public.

use std::io::Cursor;
use std::sync::Arc;

use federation_model::state::Outcome;
use federation_model::{Batch, ServerId};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Arc<Batch>,
        R = Outcomes,
        NodeId = u64,
        Node = MemberRecord,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = crate::runtime::RuntimeWithoutTimeouts,
);

/// The addresses of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Address for agents and operators, as `host:port`.
    pub api: String,
    /// Address for the other servers, as `host:port`.
    pub raft: String,
}

/// A member in the replicated membership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberRecord {
    api: String,
    raft: String,
    /// The data directory that this member must have. `None` in groups that are older than this
    /// field or that were restored from a backup.
    #[serde(default)]
    pub(crate) store: Option<StoreId>,
    /// Whether the member joined an existing group. Then these addresses apply, not the configured
    /// ones.
    #[serde(default)]
    pub(crate) added: bool,
}

impl MemberRecord {
    /// An initial member of a new or restored group.
    pub(crate) fn initial(member: Member, store: Option<StoreId>) -> Self {
        Self {
            api: member.api,
            raft: member.raft,
            store,
            added: false,
        }
    }

    /// A member that joins an existing group.
    pub(crate) fn added(member: Member, store: Option<StoreId>) -> Self {
        Self {
            api: member.api,
            raft: member.raft,
            store,
            added: true,
        }
    }

    /// The server's addresses. `configured` holds those from the configuration file, if any.
    pub(crate) fn member(&self, configured: Option<&Member>) -> Member {
        match configured {
            Some(configured) if !self.added => configured.clone(),
            _ => Member {
                api: self.api.clone(),
                raft: self.raft.clone(),
            },
        }
    }
}

/// Identifies a data directory: a random number, chosen when the directory is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct StoreId(pub(crate) u64);

/// The result of one entry: an outcome per command, none for Raft's own entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outcomes(pub(crate) Vec<Outcome>);

pub(crate) type Raft = openraft::Raft<TypeConfig>;
pub(crate) type Entry = openraft::Entry<TypeConfig>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, MemberRecord>;
pub(crate) type Membership = openraft::Membership<u64, MemberRecord>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, MemberRecord>;
pub(crate) type StorageError = openraft::StorageError<u64>;

/// The revision of a log id is its index; zero without a log id.
pub(crate) fn revision_of(log_id: Option<&LogId>) -> federation_model::Revision {
    federation_model::Revision(log_id.map_or(0, |id| id.index))
}

/// openraft's node id of a server.
pub(crate) fn node_id(server: ServerId) -> u64 {
    server.0
}

/// Whether a majority of the voters `agrees`. During a change of the voters, both the old and the
/// new ones need a majority.
pub(crate) fn is_quorum(membership: &Membership, agrees: impl Fn(ServerId) -> bool) -> bool {
    let mut configs = membership.get_joint_config().iter();
    configs
        .all(|voters| voters.iter().filter(|id| agrees(ServerId(**id))).count() > voters.len() / 2)
}
