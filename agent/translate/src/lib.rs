//! Translates the resources of a cluster and its imports into the IR, and derives statuses and
//! findings from the result. Pure.
//!
//! Reading order: [`cluster`] (decoded pods and Services) → [`Translator`] → `addresses` →
//! `secrets` → [`workloads`] → [`routing`] (precedence and scope of routes) → [`security`] →
//! `exports` → `catalog` → `backends` → [`ingress`] → [`status`] → [`analysis`].

mod addresses;
pub mod analysis;
mod backends;
mod catalog;
pub mod cluster;
pub mod failover;
pub mod ingress;
mod outline;
pub mod routing;
mod secrets;
pub mod security;
mod settings;
pub mod status;
pub mod testing;
mod translator;
pub mod workloads;

mod exports;

pub use agent_policy::RootNamespaces;
pub use backends::pools::NewPolicies;
pub use exports::ExportInput;
pub use exports::authorization::protected_exports;
pub use settings::{MeshSettings, Proxies};
pub use translator::{Input, Translation, Translator};
