//! Tests of the whole controller core with a fake API server in memory.

mod cluster_ips;
mod controller;
pub(crate) mod fixture;
mod golden;
mod invariants;
mod labels;
mod new_imports;
