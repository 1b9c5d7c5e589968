//! The agent's data directory.
//!
//! Reading order: [`data_dir`] → [`identity_files`] and [`identity_mirror`] (files that must
//! survive the loss of the directory) → [`egress_ports`] and [`export_settings`].

pub mod data_dir;
pub mod egress_ports;
pub mod export_settings;
pub mod identity_files;
pub mod identity_mirror;

pub use data_dir::{DataDir, DataDirError};
