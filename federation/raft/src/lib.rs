//! The replicated catalog: Raft consensus between the servers, with its storage and transport.
//! This is the only crate that names openraft or sled; neither appears in its API.
//!
//! It must never acknowledge a write before a quorum has it on disk, or start with a data directory
//! of another server. Authorization is the caller's task.
//!
//! Reading order, along the path of a write:
//! - `node/propose.rs` queues it, and `node/commit.rs` groups it with others or forwards it to the
//!   leader.
//! - `peer/` replicates it to the other servers.
//! - `store/log.rs` writes it to disk; `store/machine.rs` and `store/catalog.rs` apply it.
//!
//! `node/heartbeats.rs` and `node/election.rs` keep or replace the leader, with the round trips
//! from `node/probes.rs`. `node/join_state/` decides whether this server takes part in Raft, and
//! `node/membership/` changes the members and the leader. A simulation replaces disk, network and
//! clock through [`dependencies`].
//!
//! Tests: `store/tests.rs` runs openraft's conformance suite, `store/tests/damage.rs` damages
//! files, `store/tests/power_failure.rs` copies real disks, and `tests/it/` runs groups of servers
//! over real mTLS.

mod metrics;
mod node;
mod peer;
mod runtime;
mod store;
mod types;

pub use metrics::Metrics;
pub use node::{
    Clock, DiskSpace, DiskStatus, JoinState, Leadership, MemberAnswers, MemberInfo, MemberRole,
    MemberStatus, MembershipChange, MembershipError, Node, NodeConfig, NodeStatus, ProposeError,
    RaftFailure, StartError, Timing, WaitReason,
};
pub use peer::listener::{ListenError, PeerListener};
pub use peer::wire::Committed;
pub use store::codec::CodecError;
pub use store::engine::EngineError;
pub use store::error::StoreError;
pub use store::identity::StoreIdentity;
pub use types::Member;

/// What a server needs from its machine: disk, network and clock. [`Node::start`] uses the real
/// ones; [`Node::start_with`] takes any.
pub mod dependencies {
    pub use crate::node::{NodeDependencies, PeerHandler};
    pub use crate::peer::transport::{Rpc, Transport, TransportError};
    pub use crate::store::catalog::ApplyHooks;
    pub use crate::store::engine::{
        Disk, Engine, Executor, OpenError, Pair, RandomAccessFile, Tree, Write,
    };
}
