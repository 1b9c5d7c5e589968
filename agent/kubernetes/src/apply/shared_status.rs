//! Updates a status that other controllers also write.

use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};

use super::FIELD_MANAGER;
use crate::call::{self, CallError, Response};

/// A resource as the API server returned it.
#[derive(Deserialize)]
pub(super) struct Current {
    pub(super) metadata: Metadata,
    #[serde(default)]
    pub(super) status: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) generation: i64,
    resource_version: String,
}

impl Current {
    /// Merges `status` into the resource at `path`. The API server responds with 409 if the
    /// resource has changed.
    pub(super) async fn patch_status(
        &self,
        client: &Client,
        path: &str,
        status: Value,
    ) -> Result<Response, CallError> {
        let metadata = json!({ "resourceVersion": self.metadata.resource_version });
        let path = format!("{path}/status?fieldManager={FIELD_MANAGER}");
        call::patch(
            client,
            &path,
            call::MERGE,
            &json!({ "metadata": metadata, "status": status }),
        )
        .await
    }
}
