//! Benchmarks with real processes, each in a lab of its own.
//!
//! A failed request never counts as a fast one, and a program that could not be compared with is
//! reported.

pub mod bench_result;
pub mod dns;
pub mod envoy;
pub mod failover;
pub mod gateway;
pub mod growth;
pub mod idle;
pub mod ingress;
pub mod kubernetes;
mod lab;
pub mod machine;
pub mod measurements;
pub mod node;
pub mod plan;
pub mod probe;
mod program;
pub mod propagation;
pub mod raft;
pub mod samples;
pub mod scale;
pub mod sidecars;
pub mod trust;
pub mod wan;
