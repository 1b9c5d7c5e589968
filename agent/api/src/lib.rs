//! The gRPC protocols of an agent: `.proto` files, the code generated from them, and the conversion
//! of a gateway's configuration. This crate opens no connections and makes no authorization
//! decisions.
//!
//! Reading order: [`gateway`] → [`gateway_config`] → [`node`] → [`replica`].

pub mod gateway_config;
mod traffic;
mod validity;

pub use generated::{gateway, node, replica};

/// Metadata key with which a node proxy names the newest version of [`node::NodeUpdate`] that it
/// can read.
pub const NODE_PROTOCOL: &str = "isthmus-node-protocol";
/// Maximum size of a message between an agent and its gateways, in bytes. Larger than for servers,
/// because a gateway's configuration with all endpoints is a single message.
pub const MAX_LOCAL_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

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
    reason = "generated from proto by tests/it/generated.rs"
)]
mod generated {
    /// `isthmus.gateway.v1`: calls of gateways to the agent of their cluster.
    pub mod gateway {
        include!("gen/isthmus.gateway.v1.rs");
    }

    /// `isthmus.node.v1`: calls of node proxies to the agent of their cluster.
    pub mod node {
        include!("gen/isthmus.node.v1.rs");
    }

    /// `isthmus.replica.v1`: calls between the replicas of an agent.
    pub mod replica {
        include!("gen/isthmus.replica.v1.rs");
    }
}

/// Largest record of a cluster, in bytes. It fits into a gRPC message of the default size.
pub const MAX_RECORD_BYTES: usize = 3 << 20;
