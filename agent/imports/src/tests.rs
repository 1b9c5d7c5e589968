//! Whole plans: golden files and invariants.

mod bundles;
mod caching;
mod drain_guard;
mod fixture;
mod golden;
mod invariants;
mod namespaces;
mod paths;
mod pod_access;
mod pod_vips;
mod render;
mod spill_over;
