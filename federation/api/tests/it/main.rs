//! Integration tests of the protocols.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the helpers of tests fail by panicking, too"
)]

mod generated;
mod invalid_messages;
mod round_trip;
