//! Tests of the controller with the fake API server. The time is paused, so that delays cost
//! nothing and are exact.

mod failures;
pub(crate) mod fixture;
mod harness;
mod invariants;
mod reconcile;
