//! Stores the agent's identity and state in Secrets, so that they survive its pods.
//!
//! Keys of other field managers are kept. The content does not appear in logs or errors, and is
//! wiped from memory when dropped, apart from the buffers of the HTTP client.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, StatusCode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use serde::Deserialize;
use zeroize::{Zeroize as _, Zeroizing};

use crate::apply::FIELD_MANAGER;
use crate::call::{self, CallError, Response};
use crate::changes::Changes;

/// Maximum size of all keys and values together, in bytes. The API server allows 1 MiB.
pub const MAX_SECRET: usize = 1_000 << 10;

/// The keys and values of a Secret.
pub type Entries = BTreeMap<String, Zeroizing<Vec<u8>>>;

/// Reads and writes one Secret. Cheap to clone.
#[derive(Clone)]
pub struct SecretStore {
    client: Client,
    namespace: String,
    name: String,
}

/// Why the Secret could not be read or written. The messages contain none of its content.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The content is larger than [`MAX_SECRET`].
    #[error("Secret {secret}: the content has {size} bytes; at most {MAX_SECRET} are allowed")]
    TooLarge {
        /// Namespace and name.
        secret: String,
        /// The size in bytes.
        size: usize,
    },
    /// The key is invalid.
    #[error(
        "Secret {secret}: invalid key {key:?}; use at most 253 letters, digits, '-', '_' and '.'"
    )]
    Key {
        /// Namespace and name.
        secret: String,
        key: String,
    },
    /// The API server rejected the request.
    #[error(
        "Secret {secret}: the API server rejected the request ({status}); check that the agent may get and patch it"
    )]
    Refused {
        /// Namespace and name.
        secret: String,
        /// HTTP status. The message is left out, because it may quote the content.
        status: u16,
    },
    /// The stored object is not a Secret with base64 values.
    #[error("Secret {secret}: the stored content is invalid")]
    Unreadable {
        /// Namespace and name.
        secret: String,
    },
    /// There is no usable response.
    #[error("Secret {secret}: cannot access the API server")]
    Unreachable {
        /// Namespace and name.
        secret: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// A Secret as it was read.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Versioned {
    /// Its content.
    pub entries: Entries,
    /// Its `resourceVersion`; `None` if it does not exist.
    pub version: Option<String>,
}

#[derive(Deserialize)]
struct Stored {
    #[serde(default)]
    metadata: ObjectMeta,
    #[serde(default)]
    data: Option<BTreeMap<String, String>>,
}

impl SecretStore {
    /// The Secret `name` in `namespace`. Sends no request.
    pub fn new(client: Client, namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            client,
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Reads the content. `None` if the Secret does not exist.
    ///
    /// # Errors
    /// [`SecretError`], also if the API server cannot be reached.
    pub async fn load(&self) -> Result<Option<Entries>, SecretError> {
        let Versioned { entries, version } = self.load_versioned().await?;
        Ok(version.map(|_| entries))
    }

    /// The same with the version, for [`Self::replace`].
    ///
    /// # Errors
    /// [`SecretError`].
    pub async fn load_versioned(&self) -> Result<Versioned, SecretError> {
        let response = call::get(&self.client, &self.path())
            .await
            .map_err(|error| self.unreachable(error))?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(Versioned::default());
        }

        if !response.status.is_success() {
            return Err(self.rejected(&response));
        }

        // The parser's error is dropped, because it may quote the content.
        let stored: Stored = response.object().map_err(|_| self.unreadable())?;

        let mut entries = Entries::new();
        for (key, value) in stored.data.unwrap_or_default() {
            let value = Zeroizing::new(value);
            let value = STANDARD
                .decode(value.as_bytes())
                .map_err(|_| self.unreadable())?;
            entries.insert(key, Zeroizing::new(value));
        }

        self.check_size(&entries)?;
        Ok(Versioned {
            entries,
            version: Some(stored.metadata.resource_version.unwrap_or_default()),
        })
    }

    /// Writes `entries`. Keys of an earlier `save` that are missing now are removed; keys of other
    /// field managers are kept. A missing Secret is created with the type Opaque.
    ///
    /// # Errors
    /// [`SecretError`]. The previous content then remains, unless only the response was lost.
    pub async fn save(&self, entries: &Entries) -> Result<(), SecretError> {
        let path = format!("{}?fieldManager={FIELD_MANAGER}&force=true", self.path());
        self.write(
            Method::PATCH,
            &path,
            call::APPLY,
            self.body(entries, &Versioned::default())?,
        )
        .await
    }

    /// Writes `entries`, and removes the other keys of `read`, unless the Secret has changed since
    /// it was read.
    ///
    /// # Errors
    /// [`SecretError`], with the status 409 after a change.
    pub async fn replace(&self, read: &Versioned, entries: &Entries) -> Result<(), SecretError> {
        let (method, path, content_type) = match read.version {
            Some(_) => (Method::PATCH, self.path(), call::MERGE),
            None => (Method::POST, self.collection(), call::JSON),
        };
        let path = format!("{path}?fieldManager={FIELD_MANAGER}");
        self.write(method, &path, content_type, self.body(entries, read)?)
            .await
    }

    /// Watches the Secret.
    pub fn changes(&self) -> Changes {
        Changes::of_name(self.client.clone(), &self.collection(), &self.name)
    }

    async fn write(
        &self,
        method: Method,
        path: &str,
        content_type: &'static str,
        body: Vec<u8>,
    ) -> Result<(), SecretError> {
        let response = call::call(&self.client, method, path, content_type, call::JSON, body);
        let response = response.await.map_err(|error| self.unreachable(error))?;
        if response.status.is_success() {
            Ok(())
        } else {
            Err(self.rejected(&response))
        }
    }

    fn path(&self) -> String {
        format!("{}/{}", self.collection(), self.name)
    }

    fn collection(&self) -> String {
        format!("/api/v1/namespaces/{}/secrets", self.namespace)
    }

    /// Renders the body by hand: a JSON value would leave copies in memory, and so would a growing
    /// buffer. The HTTP client takes the buffer and does not wipe it.
    fn body(&self, entries: &Entries, replaced: &Versioned) -> Result<Vec<u8>, SecretError> {
        self.check_size(entries)?;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let mut body = String::with_capacity(2 * MAX_SECRET);
        body.push_str(r#"{"apiVersion":"v1","kind":"Secret","type":"Opaque","metadata":{"name":"#);
        body.push_str(&quoted(&self.name));
        body.push_str(r#","namespace":"#);
        body.push_str(&quoted(&self.namespace));

        if let Some(version) = &replaced.version {
            body.push_str(r#","resourceVersion":"#);
            body.push_str(&quoted(version));
        }

        body.push_str(r#","labels":{"app.kubernetes.io/managed-by":"isthmus"}},"data":{"#);
        let removed = replaced
            .entries
            .keys()
            .filter(|key| !entries.contains_key(*key));

        for (index, key) in entries.keys().chain(removed).enumerate() {
            let valid_length = (1..=253).contains(&key.len());
            if !valid_length
                || !key
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            {
                body.zeroize();
                return Err(SecretError::Key {
                    secret: self.to_string(),
                    key: key.clone(),
                });
            }

            if index > 0 {
                body.push(',');
            }

            body.push_str(&quoted(key));
            match entries.get(key) {
                Some(value) => {
                    body.push_str(":\"");
                    STANDARD.encode_string(value.as_slice(), &mut body);
                    body.push('"');
                }
                None => body.push_str(":null"),
            }
        }

        body.push_str("}}");
        Ok(body.into_bytes())
    }

    fn check_size(&self, entries: &Entries) -> Result<(), SecretError> {
        let size = entries
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum();
        if size > MAX_SECRET {
            return Err(SecretError::TooLarge {
                secret: self.to_string(),
                size,
            });
        }

        Ok(())
    }

    fn rejected(&self, response: &Response) -> SecretError {
        SecretError::Refused {
            secret: self.to_string(),
            status: response.status.as_u16(),
        }
    }

    fn unreadable(&self) -> SecretError {
        SecretError::Unreadable {
            secret: self.to_string(),
        }
    }

    fn unreachable(&self, error: CallError) -> SecretError {
        SecretError::Unreachable {
            secret: self.to_string(),
            source: Box::new(error),
        }
    }
}

impl fmt::Display for SecretStore {
    /// `namespace/name`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl fmt::Debug for Versioned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Versioned")
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for SecretStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretStore({self})")
    }
}

#[cfg(test)]
mod tests;
