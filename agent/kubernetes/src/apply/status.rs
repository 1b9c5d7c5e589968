//! The controller's part of the agent's `/status`.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_mcs::FailoverState;
use federation_model::ServiceId;
use serde::Serialize;

pub use super::retry::FailureReason;
pub use super::target::{Kind, Part};

pub(super) type FailoverStates = BTreeMap<ServiceId, FailoverState>;

/// Pending and failed writes. At most 50 objects are listed in each field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ApplyStatus {
    /// Number of writes in the queue.
    pub pending: usize,
    /// Number of writes that are being sent.
    pub in_flight: usize,
    /// Failed writes, sorted by object.
    pub failing: Vec<FailedWrite>,
    /// Number of failed writes that are not listed.
    pub more: usize,
    /// Kinds of writes that are paused, because a permission or the CRD is missing.
    pub paused: Vec<PausedWrites>,
    /// Objects that another field manager keeps changing.
    #[serde(rename = "fights")]
    pub write_conflicts: Vec<String>,
    /// Existing objects with the name of a desired one that this controller does not manage.
    #[serde(rename = "foreign")]
    pub unmanaged: Vec<String>,
    /// The Services that should fail over under their own name. Only the leader knows them.
    #[serde(skip)]
    pub failover_states: Arc<BTreeMap<ServiceId, FailoverState>>,
}

impl ApplyStatus {
    /// Whether there is no problem that needs attention.
    pub fn ok(&self) -> bool {
        self.failing.is_empty()
            && self.paused.is_empty()
            && self.write_conflicts.is_empty()
            && self.unmanaged.is_empty()
    }
}

/// A write that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailedWrite {
    /// Kind and name, such as `ServiceImport demo/echo`.
    pub object: String,
    /// The part of the object.
    pub part: Part,
    /// The category of the failure.
    #[serde(rename = "why")]
    pub reason: FailureReason,
    /// The message of the API server, if it sent one.
    pub message: String,
}

/// A kind of writes that is paused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PausedWrites {
    /// The resource.
    pub kind: Kind,
    /// The part of its objects.
    pub part: Part,
    /// `forbidden` or `missing`.
    #[serde(rename = "why")]
    pub reason: FailureReason,
    /// The missing permission or CRD.
    pub message: String,
}
