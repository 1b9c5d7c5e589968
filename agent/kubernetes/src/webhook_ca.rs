//! Tells the API server with which certificate an admission webhook identifies itself.

use http::Method;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::apply::FIELD_MANAGER;
use crate::call::{self, CallError, Response};

/// Media type of a patch that merges lists by the names of their entries.
const STRATEGIC: &str = "application/strategic-merge-patch+json";

const API: &str = "/apis/admissionregistration.k8s.io/v1";

/// Why the configuration of the webhook could not be updated.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// The API server rejected the request.
    #[error("the API server rejected the request ({status}): {message}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// The message of the API server.
        message: String,
    },
    /// There is no usable response.
    #[error("cannot access the API server")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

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
/// [`WebhookError`].
pub async fn publish(client: &Client, name: &str, ca_bundle: &str) -> Result<bool, WebhookError> {
    let path = format!("{API}/{name}");
    let current = call::get(client, &path).await.map_err(unreachable)?;
    let current: Configuration = accepted(&current)?.object().map_err(unreachable)?;
    let outdated =
        current.webhooks.into_iter().filter(|webhook| webhook.client_config.ca_bundle != ca_bundle);
    let webhooks: Vec<Value> = outdated
        .map(|webhook| json!({ "name": webhook.name, "clientConfig": { "caBundle": ca_bundle } }))
        .collect();
    if webhooks.is_empty() {
        return Ok(false);
    }
    let path = format!("{path}?fieldManager={FIELD_MANAGER}");
    let body = json!({ "webhooks": webhooks }).to_string().into_bytes();
    let response = call::call(client, Method::PATCH, &path, STRATEGIC, call::JSON, body).await;
    accepted(&response.map_err(unreachable)?).map(|_| true)
}

/// Whether an Istio in this cluster validates its resources itself.
///
/// # Errors
/// [`WebhookError`].
pub async fn has_istio_validator(client: &Client) -> Result<bool, WebhookError> {
    let path = format!("{API}/validatingwebhookconfigurations?labelSelector=app%3Distiod");
    let response = call::get(client, &path).await.map_err(unreachable)?;
    let list: Value = accepted(&response)?.object().map_err(unreachable)?;
    Ok(list.pointer("/items/0").is_some())
}

fn accepted(response: &Response) -> Result<&Response, WebhookError> {
    if response.status.is_success() {
        return Ok(response);
    }
    let (status, message) = (response.status.as_u16(), response.error_status().message);
    Err(WebhookError::Refused { status, message })
}

fn unreachable(error: CallError) -> WebhookError {
    WebhookError::Unreachable(Box::new(error))
}
