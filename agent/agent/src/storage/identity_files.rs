//! The files that identify this agent installation: its instance id, the CA of the cluster and its
//! membership of the federation.
//!
//! They must survive the loss of the data directory, for example when a pod is replaced. On
//! Kubernetes, a Secret holds a copy. The copy replaces the files at start; afterwards
//! [`identity_mirror`](super::identity_mirror) copies every change in both directions.

use std::collections::BTreeMap;
use std::fmt;

use agent_kubernetes::secrets::Versioned;
use futures::future::BoxFuture;
use zeroize::Zeroizing;

/// File names in the data directory and keys in the Secret.
pub const NAMES: [&str; 10] = [
    OWNER,
    "ca.key",
    "ca.pem",
    "ca-anchor.pem",
    "ca-next.key",
    "ca-next.pem",
    "ca-next-anchor.pem",
    "join.key",
    "join.used",
    "membership.json",
];
/// The file that names the installation which the other files belong to.
pub(crate) const OWNER: &str = "agent.json";

/// File contents by name. Zeroed when dropped.
pub type IdentityFiles = BTreeMap<String, Zeroizing<Vec<u8>>>;

/// The copy cannot be read or written. Errors never contain file contents.
#[derive(Debug, thiserror::Error)]
pub enum IdentityStoreError {
    /// The agent has no permission. Retrying helps only after an operator grants it.
    #[error("no permission to access the copy of the identity files")]
    Denied(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// Another replica wrote first.
    #[error("the copy of the identity files has changed")]
    Conflict,
    /// Any other error.
    #[error("cannot access the copy of the identity files")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Stores a copy of the identity files outside of the data directory.
pub trait IdentityFileStore: fmt::Debug + Send + Sync + 'static {
    /// Loads the copy, which is empty if there is none. An unreachable store is an error.
    fn load(&self) -> BoxFuture<'_, Result<Versioned, IdentityStoreError>>;

    /// Replaces the copy, unless it has changed since it was `read`.
    fn replace<'a>(
        &'a self,
        read: &'a Versioned,
        files: &'a IdentityFiles,
    ) -> BoxFuture<'a, Result<(), IdentityStoreError>>;
}

/// The copy as it was found at start.
#[derive(Debug)]
pub enum StoredIdentity {
    /// The store responded.
    Known(Option<IdentityFiles>),
    /// The store did not respond. An existing copy must not be overwritten unseen.
    Unknown,
}

impl StoredIdentity {
    /// The files, if any are known.
    pub fn files(&self) -> Option<&IdentityFiles> {
        match self {
            Self::Known(files) => files.as_ref(),
            Self::Unknown => None,
        }
    }
}

/// Drops unknown keys: a Secret may contain other data as well.
pub(crate) fn retain_known(mut files: IdentityFiles) -> IdentityFiles {
    files.retain(|name, _| NAMES.contains(&name.as_str()));
    files
}
