//! The `kubernetes` source against a fake API server.
//!
//! Reading order: [`support`] (a running source) → [`faults`] → [`start`] → [`labels`].

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

mod connections;
mod faults;
mod labels;
mod start;
mod support;
