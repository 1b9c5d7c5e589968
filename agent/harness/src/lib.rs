//! What the tests of the agent and of the node proxy share: the agent's API on real sockets, and
//! the TLS cases that each kind of proxy must pass. These helpers are not in `agent-testkit`, so
//! that the tests of the pure crates do not wait for the build of the whole agent.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    missing_debug_implementations,
    reason = "tests do not print their helpers"
)]

pub mod certificates;
mod envoy;
pub mod forwarded_exports;
pub mod handshakes;
mod local_api;
pub mod peer;
pub mod tls_api;

pub use local_api::{LocalApiServer, request_limits};
