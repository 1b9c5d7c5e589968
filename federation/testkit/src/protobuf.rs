//! Helpers for the tests of the gRPC protocols.

pub mod damage;
pub mod generator;
pub mod strategies;
