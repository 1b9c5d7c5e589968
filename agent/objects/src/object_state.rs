//! What the status of an object depends on besides its spec.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Document, Finding};

/// Metadata and status of an object whose status the agent writes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ObjectState {
    /// When it was created, in RFC 3339.
    pub created: String,
    /// `metadata.generation`: the version of the spec.
    pub generation: i64,
    /// `metadata.uid`.
    pub uid: String,
    pub status: Value,
}

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    #[serde(default)]
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    creation_timestamp: Option<String>,
    generation: i64,
    uid: String,
}

impl ObjectState {
    pub(crate) fn read(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest { metadata, status } = document.parse()?;
        let Metadata {
            creation_timestamp,
            generation,
            uid,
        } = metadata;

        Ok(Self {
            created: creation_timestamp.unwrap_or_default(),
            generation,
            uid,
            status,
        })
    }
}
