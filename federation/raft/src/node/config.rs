//! The configuration of a server, and the errors of its start.

use std::collections::BTreeMap;
use std::path::PathBuf;

use federation_model::{ServerId, TrustDomain};
use federation_trust::{SharedBundles, SharedIdentity};

use super::{Clock, DiskSpace, Timing};
use crate::metrics::Metrics;
use crate::peer::listener::PeerListener;
use crate::store::error::StoreError;
use crate::types::Member;

/// The configuration of a server.
#[derive(Debug)]
pub struct NodeConfig {
    /// The id of this server.
    pub id: ServerId,
    /// The trust domain of the clusterset.
    pub clusterset: TrustDomain,
    /// The directory for log, vote and snapshots.
    pub data_dir: PathBuf,
    /// The initial members, including this server; the same list on every server. Once the group
    /// exists, only the addresses are used.
    pub members: BTreeMap<ServerId, Member>,
    /// Whether this server joins an existing group instead of bootstrapping one.
    pub join: bool,
    /// The certificate for connections to and from the other servers.
    pub identity: SharedIdentity,
    /// Must hold the trust bundle of the clusterset.
    pub bundles: SharedBundles,
    /// The listener of the Raft port.
    pub listener: PeerListener,
    /// The free disk space.
    pub disk_space: DiskSpace,
    /// Raft's timeouts.
    pub timing: Timing,
    /// The wall clock.
    pub clock: Clock,
    /// Records latencies.
    pub metrics: Metrics,
}

/// Why a server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configured members do not include this server.
    #[error("server {0} is not in the list of members")]
    NotAMember(ServerId),
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The timeouts contradict each other.
    #[error("timing is invalid")]
    Timing(#[source] Box<openraft::ConfigError>),
    /// Raft stopped at once, because of a storage error.
    #[error("raft did not start")]
    Raft(#[source] RaftFailure),
}

/// Why Raft has stopped, as reported by openraft.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RaftFailure(pub(super) String);
