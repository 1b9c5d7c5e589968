//! The test helpers that need crates of the agent. They are not in `federation-testkit`, so that a
//! change of the mesh rebuilds no test of the servers or the gateways.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    missing_debug_implementations,
    reason = "tests do not print their helpers"
)]

pub mod ads;
pub mod clusterset;
pub mod envoy;
pub mod fake_api;
pub mod gateway_api;
pub mod node_stream;
pub mod random_policies;
pub mod resources;
pub mod routes_page;
