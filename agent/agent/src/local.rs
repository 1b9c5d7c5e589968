//! The agent's data directory, its own certificates, and its status page and metrics.
//!
//! Reading order: [`data_dir`] → [`identity_files`] and [`identity_mirror`] (files that must survive the loss of the
//! directory) → [`agent_certificate`] and [`workloads`] (certificates) → [`egress_ports`] → [`status`] with
//! [`kubernetes_status`] and [`replica_status`] → [`metrics`] with [`kubernetes_metrics`] and [`exported_port_metrics`].

pub mod agent_certificate;
pub mod data_dir;
pub mod egress_ports;
pub mod exported_port_metrics;
pub mod identity_files;
pub mod identity_mirror;
pub mod kubernetes_metrics;
pub mod kubernetes_status;
pub mod metrics;
pub mod replica_status;
pub mod routes;
pub mod status;
pub mod workloads;

pub use data_dir::{DataDir, DataDirError};
