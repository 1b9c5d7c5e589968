//! The errors of the data directory.

use std::io;
use std::path::PathBuf;

use federation_kit::exit::{Exit, Failure};
use federation_kit::files::FileError;
use federation_model::{ClusterId, TrustDomain};

use super::VERSION;

/// The data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file cannot be read or written.
    #[error("cannot access the data directory")]
    File(#[from] FileError),
    /// The lock file cannot be created or locked.
    #[error("cannot lock {}", path.display())]
    Lock {
        /// The lock file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// An identity file of another installation cannot be removed.
    #[error("cannot remove {}", path.display())]
    Remove {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// Another process has locked the directory.
    #[error("{} is in use by another agent", .0.display())]
    InUse(PathBuf),
    /// The directory belongs to another cluster.
    #[error("{} belongs to cluster {cluster} of {clusterset}; give each agent its own data_dir", path.display())]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The clusterset of its owner.
        clusterset: TrustDomain,
        /// The cluster of its owner.
        cluster: ClusterId,
    },
    /// A newer version wrote the directory.
    #[error("{} has version {found}; this binary reads up to {VERSION}", path.display())]
    NewerVersion {
        /// The directory.
        path: PathBuf,
        /// Its version.
        found: u32,
    },
    /// The copy of the identity files belongs to another cluster.
    #[error(
        "the copy of the identity files belongs to cluster {cluster} of {clusterset}, not to this cluster"
    )]
    CopyOfOtherCluster {
        /// The clusterset of its owner.
        clusterset: TrustDomain,
        /// The cluster of its owner.
        cluster: ClusterId,
    },
    /// A newer version wrote the copy of the identity files.
    #[error(
        "the copy of the identity files has version {found}; this binary reads up to {VERSION}"
    )]
    NewerCopy {
        /// The version of the copy.
        found: u32,
    },
    /// The copy of the identity files cannot be parsed.
    #[error("the copy of {name} is damaged")]
    DamagedCopy {
        /// The file.
        name: &'static str,
        /// The reason.
        #[source]
        source: serde_json::Error,
    },
    /// A file cannot be parsed.
    #[error("{} is damaged", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: serde_json::Error,
    },
}

impl From<DataDirError> for Failure {
    fn from(error: DataDirError) -> Self {
        let exit = if matches!(error, DataDirError::InUse(_)) {
            Exit::Unavailable
        } else {
            Exit::Io
        };
        Self::new(exit, error)
    }
}
