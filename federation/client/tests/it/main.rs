//! Integration tests against in-process federation servers with real TLS.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

mod agent;
mod http_proxy;
mod join;
mod operator;
