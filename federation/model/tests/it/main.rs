//! Property tests of the replicated state with random sequences of commands.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "test helpers fail by panicking"
)]

mod apply;
mod sessions;
