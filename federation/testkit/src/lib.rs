//! What the tests of several crates share. Only tests depend on this crate.
//!
//! - Running a test: [`eventually`], [`skip`], [`namespace`], [`addresses`], [`disks`].
//! - Certificates: [`ca`] (valid ones), [`certificates`] and [`certificate_table`] (invalid ones),
//!   [`web`] (for DNS names).
//! - Input: [`protobuf`], [`fixtures`].
//! - Peers: [`http`], [`fake_federation`]. Envoy and the fake API server are in `agent-testkit`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    missing_debug_implementations,
    reason = "tests do not print their helpers"
)]

mod accept_all;
pub mod addresses;
pub mod browser;
pub mod ca;
pub mod certificate_table;
pub mod certificates;
pub mod disks;
pub mod fake_federation;
pub mod fixtures;
pub mod http;
pub mod namespace;
pub mod protobuf;
mod skip;
mod wait;
pub mod web;

use std::path::PathBuf;

pub use accept_all::AcceptAll;
pub use skip::skip;
pub use wait::{Condition, ConditionTimeout, DEADLINE, eventually, within_deadline};

/// Returns the directory of the set-up scripts' downloads, as in `deploy/setup/common.sh`.
pub fn cache_directory() -> PathBuf {
    if let Some(cache) = path_variable("ISTHMUS_CACHE") {
        return cache;
    }
    if let Some(caches) = path_variable("XDG_CACHE_HOME") {
        return caches.join("isthmus");
    }

    path_variable("HOME")
        .expect("HOME or ISTHMUS_CACHE is set")
        .join(".cache/isthmus")
}

/// Returns the path in an environment variable. An empty variable counts as unset.
pub fn path_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}
