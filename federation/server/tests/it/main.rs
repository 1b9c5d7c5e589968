//! Integration tests of the server: three servers in one process over real TLS, and the binary
//! itself.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed test may panic"
)]

mod authorization;
mod dashboard;
mod federation;
mod harness;
mod logins;
mod process;
mod sample;
mod strangers;
mod streams;
