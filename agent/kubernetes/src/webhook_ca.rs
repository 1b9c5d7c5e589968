//! Tells the API server with which certificate an admission webhook identifies itself.

use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::apply::FIELD_MANAGER;
use crate::call::{self, RequestError};

/// Media type of a patch that merges lists by the names of their entries.
const STRATEGIC: &str = "application/strategic-merge-patch+json";

const API: &str = "/apis/admissionregistration.k8s.io/v1";

#[derive(Deserialize)]
struct Configuration {
    #[serde(default)]
    webhooks: Vec<Webhook>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Webhook {
    name: String,
    client_config: ClientConfig,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientConfig {
    #[serde(default)]
    ca_bundle: String,
}

/// Sets the CA certificates, in base64, of all webhooks of a configuration (`resource/name`). Other fields stay as they are,
/// because cloud providers add selectors. Returns whether a write was needed.
///
/// # Errors
/// [`RequestError`].
pub async fn publish(client: &Client, name: &str, ca_bundle: &str) -> Result<bool, RequestError> {
    let path = format!("{API}/{name}");
    let current: Configuration = call::get(client, &path).await?.require_success()?.object()?;
    let outdated =
        current.webhooks.into_iter().filter(|webhook| webhook.client_config.ca_bundle != ca_bundle);
    let webhooks: Vec<Value> = outdated
        .map(|webhook| json!({ "name": webhook.name, "clientConfig": { "caBundle": ca_bundle } }))
        .collect();
    if webhooks.is_empty() {
        return Ok(false);
    }
    let path = format!("{path}?fieldManager={FIELD_MANAGER}");
    call::patch(client, &path, STRATEGIC, &json!({ "webhooks": webhooks })).await?.require_success()?;
    Ok(true)
}

/// Whether an Istio in this cluster validates its resources itself.
///
/// # Errors
/// [`RequestError`].
pub async fn has_istio_validator(client: &Client) -> Result<bool, RequestError> {
    let path = format!("{API}/validatingwebhookconfigurations?labelSelector=app%3Distiod");
    let list: Value = call::get(client, &path).await?.require_success()?.object()?;
    Ok(list.pointer("/items/0").is_some())
}
