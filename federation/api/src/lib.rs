//! The gRPC protocols: `.proto` files, the code generated from them, and conversions from and to
//! `federation-model`.
//!
//! Received messages are converted with `TryFrom`, which checks all limits and names the invalid
//! field in its error. This crate opens no connections and makes no authorization decisions.
//!
//! Reading order: [`federation`] (agents and operators to servers) → [`raft`] (between servers) →
//! [`convert`] → [`content_hash`].
//!
//! Tests, in `tests/it`: `generated` compares `src/gen` with the `.proto` files, `round_trip`
//! converts all values to messages and back, `invalid_messages` converts damaged messages.

/// Maximum size of a message to or from a federation server, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Metadata key of the reason code in a gRPC error.
pub const REASON: &str = "isthmus-reason";

/// Metadata key in the responses of a server without a quorum: the age of its catalog in
/// milliseconds.
pub const CATALOG_AGE: &str = "isthmus-catalog-age-millis";

/// Metadata key in the responses of a server that has lost the catalog of the agents.
pub const DATA_LOST: &str = "isthmus-data-lost";

/// Metadata key in the errors of a replaced server: the addresses of the new servers, separated by
/// commas.
pub const SUCCESSORS: &str = "isthmus-successors";

/// The reason with which a server refuses a watch that it can only accept with the agent's saved
/// state.
pub const NEEDS_SAVED_STATE: &str = "needs_saved_state";

pub mod content_hash;
pub mod convert;

/// The [`REASON`] for a certificate whose intermediate CA is revoked. An agent then renews it.
pub const ISSUER_REVOKED: &str = "issuer_revoked";
/// The [`REASON`] for a login through a cluster that may grant no role.
pub const LOGINS_NOT_GRANTED: &str = "logins_not_granted";

/// `isthmus.federation.v1`: calls of agents and operators to the federation servers.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    elided_lifetimes_in_paths,
    missing_debug_implementations,
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::use_self,
    clippy::or_fun_call,
    reason = "generated from proto/isthmus/federation/v1 by tests/it/generated.rs"
)]
pub mod federation {
    include!("gen/isthmus.federation.v1.rs");
}

/// `isthmus.raft.v1`: calls between federation servers.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    elided_lifetimes_in_paths,
    missing_debug_implementations,
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::use_self,
    clippy::or_fun_call,
    reason = "generated from proto/isthmus/raft/v1 by tests/it/generated.rs"
)]
pub mod raft {
    include!("gen/isthmus.raft.v1.rs");
}

/// The reason with which a server refuses a patch whose base it does not have. The agent then puts
/// the whole export.
pub const UNKNOWN_BASE: &str = "unknown_base";
