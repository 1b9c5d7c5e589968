//! The WorkloadEntries of virtual machines, and their Secrets.

pub mod slices;

use std::time::{SystemTime, UNIX_EPOCH};

use agent_data_plane::machine::{GRANT_KEY, Grant, HEARTBEAT, KEY_HASH, READY, secret_name};
use http::StatusCode;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{self, RequestError};

const API: &str = "/apis/networking.istio.io/v1beta1";

#[derive(Deserialize)]
struct Entry {
    metadata: ObjectMeta,
}

/// The entry of one machine. Writes fail if its name has another UID by now.
#[derive(Debug, Clone)]
pub struct MachineEntry {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

/// Seconds since 1970.
pub fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

impl Entry {
    fn annotation(&self, name: &str) -> Option<&str> {
        self.metadata
            .annotations
            .as_ref()?
            .get(name)
            .map(String::as_str)
    }
}

impl MachineEntry {
    /// `None` if the Secret is missing or invalid.
    pub async fn grant(&self, client: &Client) -> Result<Option<Grant>, RequestError> {
        let response = call::get(
            client,
            &format!(
                "/api/v1/namespaces/{}/secrets/{}",
                self.namespace,
                secret_name(&self.name)
            ),
        )
        .await?;

        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }

        let secret: Secret = response.require_success()?.object()?;
        Ok(secret
            .data
            .and_then(|data| serde_json::from_slice(&data.get(GRANT_KEY)?.0).ok()))
    }

    /// Records the key, unless the entry has one. Returns whether it has this one. Of two
    /// concurrent calls, one fails with a conflict.
    pub async fn bind_key(&self, client: &Client, hash: &str) -> Result<bool, RequestError> {
        let entry: Entry = call::get(client, &self.path())
            .await?
            .require_success()?
            .object()?;
        if let Some(known) = entry.annotation(KEY_HASH) {
            return Ok(known == hash);
        }

        let metadata = json!({"uid": self.uid, "resourceVersion": entry.metadata.resource_version, "annotations": {KEY_HASH: hash}});
        self.patch(client, &metadata).await.map(|()| true)
    }

    /// Records the readiness, with a new heartbeat.
    pub async fn report(&self, client: &Client, is_ready: bool) -> Result<(), RequestError> {
        self.patch(client, &json!({"uid": self.uid, "annotations": {READY: is_ready.to_string(), HEARTBEAT: now().to_string()}})).await
    }

    async fn patch(&self, client: &Client, metadata: &Value) -> Result<(), RequestError> {
        call::patch(
            client,
            &self.path(),
            call::MERGE,
            &json!({"metadata": metadata}),
        )
        .await?
        .require_success()
        .map(drop)
    }

    fn path(&self) -> String {
        format!(
            "{API}/namespaces/{}/workloadentries/{}",
            self.namespace, self.name
        )
    }
}
