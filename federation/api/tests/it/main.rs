//! Integration tests of the protocols.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the helpers of tests fail by panicking, too"
)]

mod damage;
mod generated;
mod generator;
mod invalid_messages;
mod round_trip;
mod strategies;
