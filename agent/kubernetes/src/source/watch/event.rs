//! One line of a watch.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::{ClusterDomain, ObjectKey};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::failure::Failure;
use crate::error_status::ErrorStatus;
use crate::source::kinds::KindRef;
use crate::source::message::{Change, Item};

/// The annotation of the bookmark that ends a streaming list (KEP-3157).
const LIST_ENDS: &str = "k8s.io/initial-events-end";

/// A watch event with the `resourceVersion` after it.
pub(super) enum Event {
    /// An object was created, changed or deleted.
    Changed { change: Change, version: String },
    /// There are no changes up to this version.
    Bookmark { version: String, list_ends: bool },
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    #[serde(borrow)]
    object: &'a RawValue,
}

#[derive(Deserialize)]
struct Identified {
    metadata: Metadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default)]
    namespace: Arc<str>,
    #[serde(default)]
    name: Arc<str>,
    #[serde(default)]
    resource_version: String,
}

#[derive(Deserialize)]
struct Bookmark {
    metadata: BookmarkMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BookmarkMetadata {
    #[serde(default)]
    resource_version: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl Event {
    /// Parses a line.
    ///
    /// # Errors
    /// When it is not an event, or is one of type ERROR.
    pub(super) fn parse(
        kind: KindRef,
        line: &[u8],
        cluster_domain: &ClusterDomain,
    ) -> Result<Self, Failure> {
        let line: Line<'_> =
            serde_json::from_slice(line).map_err(|error| Failure::invalid(error.to_string()))?;
        let json = line.object.get();

        match line.kind {
            "ADDED" | "MODIFIED" => {
                let (key, version) = versioned(json)?;
                Ok(Self::Changed {
                    change: Change::Set(Item::decode(kind, key, json, cluster_domain)),
                    version,
                })
            }
            "DELETED" => {
                let (key, version) = versioned(json)?;
                Ok(Self::Changed {
                    change: Change::Remove(key),
                    version,
                })
            }
            "BOOKMARK" => {
                let Bookmark { metadata } = serde_json::from_str(json)
                    .map_err(|error| Failure::invalid(error.to_string()))?;
                let list_ends = metadata
                    .annotations
                    .get(LIST_ENDS)
                    .is_some_and(|value| value == "true");

                if metadata.resource_version.is_empty() {
                    return Err(Failure::invalid("a bookmark without resourceVersion"));
                }

                Ok(Self::Bookmark {
                    version: metadata.resource_version,
                    list_ends,
                })
            }
            "ERROR" => {
                let status = ErrorStatus::parse(json.as_bytes());
                Err(Failure::from_status(
                    status.code,
                    &status.message,
                    status.retry_after(),
                ))
            }
            other => Err(Failure::invalid(format!("an event of type {other:?}"))),
        }
    }
}

/// The key and the `resourceVersion` of an object; `None` if it has no name.
pub(in crate::source) fn identify(json: &str) -> Option<(ObjectKey, String)> {
    let Identified { metadata } = serde_json::from_str(json).ok()?;
    let key = ObjectKey {
        namespace: metadata.namespace,
        name: metadata.name,
    };
    if key.name.is_empty() {
        return None;
    }

    Some((key, metadata.resource_version))
}

/// A watch cannot resume without a version.
fn versioned(json: &str) -> Result<(ObjectKey, String), Failure> {
    let found = identify(json).filter(|(_, version)| !version.is_empty());
    found.ok_or_else(|| Failure::invalid("an object without name or resourceVersion"))
}
