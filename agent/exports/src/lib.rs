//! From the Services and ServiceExports of a cluster to its exports. Pure.
//!
//! Reading order: [`local`] (the result) → [`derive`] (which ServiceExports are valid) →
//! [`listing`] (endpoints and their mTLS modes) → [`findings`] (what has no effect).

pub mod derive;
pub mod findings;
pub mod listing;
pub mod local;

pub use derive::{ClusterFacts, DrainedZones, LocalViewBuilder, SavedSettings, derive_local_view};
pub use local::LocalView;
