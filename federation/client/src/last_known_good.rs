//! Saves the last complete view to disk, so that an agent can restart while no server is reachable.
//!
//! File format: magic (8 bytes), version (1 byte), SHA-256 of the rest (32 bytes), then MessagePack
//! with named fields.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use federation_kit::state_file::{Format, FormatError, StateFile, StateFileError};
use federation_model::{ClusterId, FederationView, TrustDomain};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Maximum size of the file in bytes.
pub const MAX_FILE: u64 = 512 * 1024 * 1024;
const MAGIC: &[u8; 8] = b"ISTHMLKG";
/// The version that is written. Older versions can be read.
const VERSION: u8 = 1;

/// The file with the view of one cluster.
#[derive(Debug, Clone)]
pub struct Store {
    file: Arc<StateFile<Content>>,
    clusterset: TrustDomain,
    cluster: ClusterId,
}

/// Why a file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    File(#[from] StateFileError),
    /// The file belongs to another cluster.
    #[error("{} belongs to cluster {cluster} of {clusterset}", path.display())]
    OtherCluster {
        /// The file.
        path: PathBuf,
        clusterset: TrustDomain,
        cluster: ClusterId,
    },
}

#[derive(Debug, Serialize, Deserialize)]
struct Content {
    clusterset: TrustDomain,
    cluster: ClusterId,
    view: FederationView,
}

impl Store {
    /// Uses the file `path` for this cluster only.
    pub fn new(path: impl Into<PathBuf>, clusterset: TrustDomain, cluster: ClusterId) -> Self {
        let format = Format {
            version: VERSION.into(),
            read_version: |bytes| Some((*bytes.strip_prefix(MAGIC)?.first()?).into()),
            encode,
            decode,
        };
        Self {
            file: Arc::new(StateFile::new(path.into(), MAX_FILE, format)),
            clusterset,
            cluster,
        }
    }

    /// Path of the file.
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Replaces the file atomically. Blocks on disk I/O.
    pub fn save(&self, view: &FederationView) -> Result<usize, StateFileError> {
        self.file.save(&Content {
            clusterset: self.clusterset.clone(),
            cluster: self.cluster.clone(),
            view: view.clone(),
        })
    }

    /// Reads the file; returns none if it does not exist. Blocks on disk I/O.
    pub fn load(&self) -> Result<Option<FederationView>, LoadError> {
        let Some(content) = self.file.load()? else {
            return Ok(None);
        };

        if content.clusterset != self.clusterset || content.cluster != self.cluster {
            return Err(LoadError::OtherCluster {
                path: self.path().to_owned(),
                clusterset: content.clusterset,
                cluster: content.cluster,
            });
        }

        Ok(Some(content.view))
    }
}

fn encode(content: &Content) -> Result<Vec<u8>, FormatError> {
    let body = rmp_serde::to_vec_named(content)?;
    let checksum = Sha256::digest(&body);
    let parts: [&[u8]; 4] = [MAGIC, &[VERSION], checksum.as_slice(), &body];
    Ok(parts.concat())
}

fn decode(bytes: &[u8]) -> Result<Content, FormatError> {
    let Some([1..=VERSION, rest @ ..]) = bytes.strip_prefix(MAGIC) else {
        return Err("it is not a saved view".into());
    };

    match rest.split_first_chunk::<32>() {
        Some((checksum, body)) if Sha256::digest(body).as_slice() == checksum => {
            Ok(rmp_serde::from_slice(body)?)
        }
        _ => Err("its checksum does not match".into()),
    }
}

#[cfg(test)]
mod tests;
