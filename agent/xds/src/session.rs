//! The two variants of the xDS protocol, as state machines for one stream each. Pure: requests and
//! snapshots in, responses out.
//!
//! Both send the endpoints of a modified cluster again, even if they did not change: Envoy replaces
//! the cluster, and the new one waits for its endpoints.

mod containment;
pub mod delta;
mod held;
pub mod sotw;
mod subscription;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::google::rpc::Status;

use crate::rejection::Rejection;
use crate::resource::{ResourceType, Snapshot};

pub use containment::Containment;
pub use delta::Delta;
pub use sotw::Sotw;

/// Longest stored error message of an Envoy, in bytes. Longer ones are truncated.
pub const MAX_ERROR_BYTES: usize = 1_024;
/// Maximum number of resource names that one stream may subscribe to, over all types. Further names
/// are ignored.
pub const MAX_NAMES: usize = 100_000;

/// The result of a request.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome<R> {
    /// The responses to send, in order.
    pub responses: Vec<R>,
    /// Set if the request acknowledged or rejected an earlier response.
    pub acknowledgement: Option<Acknowledgement>,
}

impl<R> Outcome<R> {
    fn ignored() -> Self {
        Self {
            responses: Vec::new(),
            acknowledgement: None,
        }
    }
}

/// Envoy's reaction to a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Acknowledgement {
    /// Envoy uses the resources.
    Ack {
        /// The resource type.
        kind: ResourceType,
        /// The version of the response.
        version: String,
    },
    /// Envoy rejected at least one resource.
    Nack {
        /// The resource type.
        kind: ResourceType,
        /// Envoy's error message, at most [`MAX_ERROR_BYTES`] long.
        error: String,
    },
}

impl Acknowledgement {
    /// The resource type.
    pub fn kind(&self) -> ResourceType {
        let (Self::Ack { kind, .. } | Self::Nack { kind, .. }) = self;
        *kind
    }

    fn new(kind: ResourceType, version: String, error: Option<&Status>) -> Self {
        match error {
            None => Self::Ack { kind, version },
            Some(status) => Self::Nack {
                kind,
                error: error_text(status).to_owned(),
            },
        }
    }
}

fn error_text(status: &Status) -> &str {
    status
        .message
        .get(..status.message.floor_char_boundary(MAX_ERROR_BYTES))
        .unwrap_or_default()
}

/// For a type without a subscription.
static NO_NAMES: BTreeSet<String> = BTreeSet::new();

/// One stream of one protocol variant.
pub trait Session: Send + 'static {
    /// A message from Envoy.
    type Request: prost::Message + Default + Send;
    /// A message to Envoy.
    type Response: prost::Message + Send;

    /// The clusters that a request subscribes to by name.
    fn requested_clusters(request: &Self::Request) -> &[String];
    /// The secrets that a request subscribes to.
    fn requested_secrets(request: &Self::Request) -> &[String];
    /// The names and versions of the resources that Envoy has from an earlier stream. Only the
    /// delta variant says it.
    fn held_resources(_request: &Self::Request, _kind: ResourceType) -> Vec<(&str, &str)> {
        Vec::new()
    }

    /// Whether Envoy lacks a cluster that it subscribes to again on a new stream.
    fn has_dropped_cluster(_request: &Self::Request, _name: &str) -> bool {
        false
    }

    /// Starts a session with this snapshot.
    fn new(snapshot: Arc<Snapshot>) -> Self;
    /// Moves the resources of a response into one that has no other field.
    fn take_resources(response: &mut Self::Response) -> Self::Response;
    /// The node of a request. Envoy sends it in the first request of a stream.
    fn node(request: &Self::Request) -> Option<&Node>;
    /// Handles a request.
    fn on_request(&mut self, request: Self::Request) -> Outcome<Self::Response>;
    /// Replaces the snapshot, and returns the responses to send, in order.
    fn on_snapshot(&mut self, snapshot: Arc<Snapshot>) -> Vec<Self::Response>;
    /// Whether Envoy accepted all responses for the current snapshot.
    fn is_accepted(&self) -> bool;

    /// The current resources of a type that Envoy has not accepted. `None` until it has reacted to
    /// all responses.
    fn rejected(&self, kind: ResourceType) -> Option<&BTreeSet<String>>;

    /// What Envoy rejects. Only [`Containment`] says it.
    fn rejections(&self) -> Vec<Rejection> {
        Vec::new()
    }

    /// Whether [`Self::rejections`] is about to become more precise.
    fn is_narrowing(&self) -> bool {
        false
    }

    /// Whether Envoy accepted its current listeners. `None` until it has reacted to all responses.
    /// Only the delta variant says it.
    fn accepts_listeners(&self) -> Option<bool> {
        None
    }
}

#[cfg(test)]
pub(crate) mod fixture;
