//! Integration tests of the protocols.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the helpers of tests fail by panicking, too"
)]

#[path = "../../../../federation/api/tests/it/damage.rs"]
mod damage;
#[path = "../../../../federation/kit/src/testing/fixtures.rs"]
#[expect(
    unreachable_pub,
    reason = "shared with federation-kit, on which this crate must not depend"
)]
mod fixtures;
mod gateway_config;
mod generated;
#[path = "../../../../federation/api/tests/it/generator.rs"]
mod generator;
#[expect(dead_code, reason = "the tests of federation-api use the rest")]
#[path = "../../../../federation/api/tests/it/strategies.rs"]
mod model;
mod previous_release;
mod strategies;
