//! Where the cluster's objects come from without an API server: a directory of YAML ([`files`]). On
//! Kubernetes `agent_kubernetes::source` is used. Both publish a new [`SourceState`] at every
//! change.

pub mod files;

pub use agent_objects::source_state::{Problem, Reason, Severity, SourceState};
