//! The `kubernetes` source against a fake API server.
//!
//! Reading order: [`fake_api`] (objects and faults) → [`support`] (a running source) → [`faults`] → [`start`].

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

#[allow(dead_code, reason = "the unit tests use the rest")]
mod fake_api;
mod faults;
mod start;
mod support;
