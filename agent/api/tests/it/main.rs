//! Integration tests of the protocols.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the helpers of tests fail by panicking, too"
)]

mod gateway_config;
mod generated;
mod previous_release;
mod strategies;
