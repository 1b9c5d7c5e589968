//! Publishes files in a ConfigMap: the CA certificates that gateways trust.
//!
//! The ConfigMap is written by server-side apply, and only if a file differs.

use std::collections::BTreeMap;

use http::StatusCode;
use kube::Client;
use serde::Deserialize;
use serde_json::json;

use crate::apply::FIELD_MANAGER;
use crate::call::{self, RequestError};

/// Maximum size of the text in bytes. etcd allows 1.5 MiB for the whole object.
pub const MAX_TEXT: usize = 512 << 10;

/// Why the ConfigMap could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum ConfigMapError {
    /// The text is larger than [`MAX_TEXT`].
    #[error("the text for the ConfigMap has {size} bytes; at most {MAX_TEXT} are allowed")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
    },
    /// A request failed.
    #[error(transparent)]
    Request(#[from] RequestError),
}

#[derive(Deserialize)]
struct ConfigMap {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

/// Sets the keys in `files`, with one write. Creates a missing ConfigMap, and keeps the keys of
/// other field managers. Returns whether a write was needed.
///
/// # Errors
/// [`ConfigMapError`]. After a failed connection the files may have been written or not.
pub async fn publish(
    client: &Client,
    namespace: &str,
    name: &str,
    files: &BTreeMap<&str, String>,
) -> Result<bool, ConfigMapError> {
    let size = files.values().map(String::len).sum();
    if size > MAX_TEXT {
        return Err(ConfigMapError::TooLarge { size });
    }

    let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
    let current = call::get(client, &path).await.map_err(RequestError::from)?;
    if current.status != StatusCode::NOT_FOUND {
        let current: ConfigMap = current
            .require_success()?
            .object()
            .map_err(RequestError::from)?;
        if files
            .iter()
            .all(|(key, text)| current.data.get(*key) == Some(text))
        {
            return Ok(false);
        }
    }

    let path = format!("{path}?fieldManager={FIELD_MANAGER}&force=true");
    let body = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": files,
    });

    call::patch(client, &path, call::APPLY, &body)
        .await
        .map_err(RequestError::from)?
        .require_success()?;
    Ok(true)
}

#[cfg(test)]
mod tests;
