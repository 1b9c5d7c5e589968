//! DOC

pub mod analysis;
mod backends;
mod catalog;
pub mod cluster;
pub mod ingress;
pub mod routing;
pub mod security;
mod settings;
pub mod status;
pub mod translator;
pub mod workloads;

pub mod exports;

pub use settings::MeshSettings;
pub use translator::{Input, Translation, Translator};
