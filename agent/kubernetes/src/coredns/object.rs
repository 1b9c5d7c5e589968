//! Reads and changes an object that belongs to the platform.
//!
//! Repeated and concurrent runs are safe: each write has the resource version that was read.

use http::{Method, StatusCode};
use kube::Client;
use serde_json::{Value, json};

use super::outcome::{CoreDnsError, ZoneChange};
use crate::apply::FIELD_MANAGER;
use crate::call::{self, Response};

/// Maximum number of attempts if other clients change the object at the same time.
const MAX_ATTEMPTS: u32 = 8;

/// An object of the API server.
#[derive(Debug, Clone, Copy)]
pub(super) struct Object<'a> {
    pub(super) path: &'a str,
    /// The description for messages.
    pub(super) what: &'static str,
}

/// A change of the stub zone, and the JSON merge patch that makes it.
pub(super) type Edit = (ZoneChange, Value);

impl Object<'_> {
    /// `None` if the object or its kind does not exist.
    pub(super) async fn read(self, client: &Client) -> Result<Option<Value>, CoreDnsError> {
        let response = call::get(client, self.path).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.check(&response, "read")?;
        Ok(Some(response.object()?))
    }

    /// Changes the object, if it exists and `edit` returns a change.
    pub(super) async fn update(
        self,
        client: &Client,
        edit: impl Fn(&Value) -> Result<Edit, CoreDnsError>,
    ) -> Result<ZoneChange, CoreDnsError> {
        for _ in 0..MAX_ATTEMPTS {
            let Some(before) = self.read(client).await? else {
                return Ok(ZoneChange::None);
            };

            let (change, patch) = edit(&before)?;
            if change == ZoneChange::None {
                return Ok(change);
            }

            if let Some(after) = self.patch_version(client, &before, patch).await? {
                tracing::info!(
                    object = self.what,
                    ?change,
                    "changed the stub zone for clusterset.local"
                );
                self.return_fields(client, &before, &after).await?;
                return Ok(change);
            }
        }

        Err(CoreDnsError::Contended(self.what))
    }

    /// Creates the object, unless another client has just done that.
    pub(super) async fn create(self, client: &Client, object: &Value) -> Result<(), CoreDnsError> {
        let (collection, _) = self.path.rsplit_once('/').unwrap_or_default();
        let path = format!("{collection}?fieldManager={FIELD_MANAGER}");
        let body = object.to_string();

        let response = call::call(
            client,
            Method::POST,
            &path,
            call::JSON,
            call::JSON,
            body.into_bytes(),
        )
        .await?;

        if response.status == StatusCode::CONFLICT {
            return Ok(());
        }

        self.check(&response, "change")
    }

    /// Sends a JSON merge patch. Returns the new object, or `None` after a conflict.
    pub(super) async fn patch(
        self,
        client: &Client,
        patch: &Value,
    ) -> Result<Option<Value>, CoreDnsError> {
        let path = format!("{}?fieldManager={FIELD_MANAGER}", self.path);
        let response = call::patch(client, &path, call::MERGE, patch).await?;
        if response.status == StatusCode::CONFLICT {
            return Ok(None);
        }
        self.check(&response, "change")?;
        Ok(Some(response.object()?))
    }

    /// As [`Self::patch`], but only if the object is still `version`.
    async fn patch_version(
        self,
        client: &Client,
        version: &Value,
        mut patch: Value,
    ) -> Result<Option<Value>, CoreDnsError> {
        let metadata = patch
            .as_object_mut()
            .map(|patch| patch.entry("metadata").or_insert_with(|| json!({})));

        if let Some(Value::Object(metadata)) = metadata {
            metadata.insert(
                "resourceVersion".to_owned(),
                json!(version.pointer("/metadata/resourceVersion")),
            );
        }

        self.patch(client, &patch).await
    }

    /// A write takes the changed field from its manager. If that manager uses server-side apply, as
    /// the add-ons of EKS do, its next apply would fail with a conflict, so it gets the field back.
    /// A field that an operator has edited keeps its conflict, which protects the edit.
    async fn return_fields(
        self,
        client: &Client,
        before: &Value,
        after: &Value,
    ) -> Result<(), CoreDnsError> {
        let managers = managed_fields(before);
        let remaining = managed_fields(after);

        let applies = |manager: &&Value| {
            manager
                .get("operation")
                .is_some_and(|operation| operation == "Apply")
        };
        if managers
            .iter()
            .filter(applies)
            .all(|manager| remaining.contains(manager))
        {
            return Ok(());
        }

        let patch = json!({"metadata": {"managedFields": managers}});
        if self.patch_version(client, after, patch).await?.is_none() {
            tracing::warn!(
                object = self.what,
                "concurrent change; the next server-side apply may report a conflict"
            );
        }

        Ok(())
    }

    fn check(self, response: &Response, verb: &'static str) -> Result<(), CoreDnsError> {
        if response.status.is_success() {
            return Ok(());
        }

        let status = response.status.as_u16();
        let message = response.error_status().message;
        Err(CoreDnsError::Refused {
            verb,
            what: self.what,
            status,
            message,
        })
    }

    /// As [`Self::read`], but a missing object is an error.
    pub(super) async fn require(self, client: &Client) -> Result<Value, CoreDnsError> {
        let response = call::get(client, self.path).await?;
        self.check(&response, "read")?;
        Ok(response.object()?)
    }
}

/// The string at a JSON pointer.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> Option<&'a str> {
    object.pointer(pointer)?.as_str()
}

/// The list at a JSON pointer; empty if there is none.
pub(super) fn list<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object
        .pointer(pointer)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

fn managed_fields(object: &Value) -> &[Value] {
    list(object, "/metadata/managedFields")
}
