//! The CA of this cluster's trust domain and its rotation.
//!
//! The CA key is stored only in the data directory and its mirror. A CA signs only after all
//! clusters trust it, and is removed only when no certificate that it issued is in use.
//!
//! Reading order: [`source`] (how a CA is created) → [`store`] (its files) → [`rotation`] (which CA
//! signs, and what to do next) → [`manager`] (the task) → `trust_rollout` and `config_maps`
//! (how proxies get the CAs). `docs/internals/trust.md` describes a whole rotation.

pub mod agent_certificate;
pub(crate) mod config_maps;
pub mod manager;
pub mod rotation;
mod shared_key;
pub mod source;
pub mod store;
pub(crate) mod trust_rollout;
pub mod workload_files;

pub use manager::{CaManager, CaReplication};
pub use rotation::{CaRotation, ClusterTrust};
pub use source::{CaSource, SigningCommand};
pub use store::{CaError, StoredCa};
