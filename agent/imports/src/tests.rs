//! Whole plans: golden files and invariants.

mod bundles;
mod caching;
mod fixture;
mod golden;
mod invariants;
mod namespaces;
mod paths;
mod pod_access;
mod pod_vips;
mod render;
