//! Writes the objects that `agent_mcs` desires to the API server.
//!
//! This module decides when a write is sent, and what follows from the response. It does not decide
//! the content of objects. It never writes unmanaged objects, never writes without a difference,
//! and a failing write does not delay others.
//!
//! The controller reconciles when the watches or its input change: it updates the missing writes
//! and sends up to [`MAX_IN_FLIGHT`](work_queue::MAX_IN_FLIGHT) at a time, one per object. Only
//! failed writes wait for a timer.
//!
//! | response | consequence |
//! |---|---|
//! | success | counts as observed until the watch delivers it ([`observed_cache`]) |
//! | 409 | retried from the current state |
//! | 429, 503 | the object waits as long as the server asks, plus jitter |
//! | other 5xx, no response | the object waits with back-off, from 0.1 s to 30 s |
//! | 403 by RBAC | this kind of writes pauses for 30 s; `/status` names the missing rule |
//! | 403 in a terminating namespace, 404 for an object | dropped; the watch will report the same |
//! | 404 for a kind | writes of the kind pause until the API server serves it |
//! | 422 and other 4xx | not retried until the content changes; `/status` and an Event give the reason |
//! | success, but the same content for the sixth time in a minute | one write a minute; an Event names the other field manager |
//!
//! Reading order: `controller` → `observed_cache` (with `overlay`) → `work_queue` (with `target`,
//! `retry`, `write_conflicts`) → `request` → `outcome` → `event_queue` and `event_recorder`,
//! `metrics`, `status`. [`gateway_api_status`], [`validation_errors`] and [`gateway_pods`] are
//! writers of their own.
//!
//! Tests: tables beside each file; `tests/` runs the controller against `fake`, an API server in
//! memory that can reject, fail and hang. Tests with a real API server are in `multi-cluster-e2e`.

mod controller;
mod duty_cycle;
mod event_queue;
mod event_recorder;
pub mod gateway_api_status;
pub mod gateway_pods;
mod metrics;
mod observed_cache;
mod outcome;
mod overlay;
mod request;
mod retry;
mod shared_status;
mod status;
mod target;
pub mod validation_errors;
mod work_queue;
mod write_conflicts;

#[cfg(test)]
pub(crate) mod fake;
#[cfg(test)]
mod tests;

pub use controller::Controller;
pub use status::{ApplyStatus, FailedWrite, FailureReason, Kind, Part, PausedWrites};

/// The field manager of all writes.
pub(crate) const FIELD_MANAGER: &str = agent_mcs::names::FIELD_MANAGER;
