//! Tells the API server with which certificate an admission webhook identifies itself.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::apply::FIELD_MANAGER;
use crate::call::{self, RequestError};
use crate::changes::Changes;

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

/// The collection and the name of a webhook configuration.
pub type ConfigurationName = (&'static str, &'static str);

/// The webhooks that add sidecars.
pub const MUTATING: ConfigurationName = ("mutatingwebhookconfigurations", "isthmus-sidecars");
/// The webhooks that validate resources.
pub const VALIDATING: ConfigurationName = ("validatingwebhookconfigurations", "isthmus-validation");

/// Watches a configuration.
pub fn changes(client: &Client, (collection, name): ConfigurationName) -> Changes {
    Changes::of_name(client.clone(), &format!("{API}/{collection}"), name)
}

/// Replaces the CA certificates (PEM) of each webhook in a configuration by what `update`
/// makes of them. Other fields stay as they are, because cloud providers add selectors. Returns
/// whether a write was needed.
///
/// # Errors
/// [`RequestError`].
pub async fn publish(
    client: &Client,
    (collection, name): ConfigurationName,
    update: &(dyn Fn(&str) -> String + Sync),
) -> Result<bool, RequestError> {
    let path = format!("{API}/{collection}/{name}");
    let current: Configuration = call::get(client, &path)
        .await?
        .require_success()?
        .object()?;

    let outdated = |Webhook {
                        name,
                        client_config: ClientConfig { ca_bundle },
                    }| {
        let pem = STANDARD.decode(&ca_bundle).unwrap_or_default();
        let updated = STANDARD.encode(update(&String::from_utf8_lossy(&pem)));
        if updated == ca_bundle {
            return None;
        }

        Some(json!({ "name": name, "clientConfig": { "caBundle": updated } }))
    };

    let webhooks: Vec<Value> = current.webhooks.into_iter().filter_map(outdated).collect();
    if webhooks.is_empty() {
        return Ok(false);
    }

    let path = format!("{path}?fieldManager={FIELD_MANAGER}");
    call::patch(
        client,
        &path,
        call::STRATEGIC,
        &json!({ "webhooks": webhooks }),
    )
    .await?
    .require_success()?;

    Ok(true)
}

/// Finds out whether an Istio in this cluster validates its resources itself. Any pod can make the
/// webhook ask, so all clones together send one request at a time.
#[derive(Clone)]
pub struct IstioValidator {
    client: Client,
    /// When the last request began, and its result.
    last: Arc<Mutex<Option<(Instant, bool)>>>,
}

impl IstioValidator {
    /// Sends no request yet.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            last: Arc::default(),
        }
    }

    /// Also true if the request fails.
    pub async fn may_exist(&self) -> bool {
        let asked_at = Instant::now();
        let mut last = self.last.lock().await;
        if let Some((began_at, exists)) = *last
            && began_at >= asked_at
        {
            return exists;
        }

        let began_at = Instant::now();
        let exists = has_istio_validator(&self.client).await.unwrap_or(true);
        *last = Some((began_at, exists));
        exists
    }
}

impl std::fmt::Debug for IstioValidator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("IstioValidator")
    }
}

async fn has_istio_validator(client: &Client) -> Result<bool, RequestError> {
    let path = format!("{API}/validatingwebhookconfigurations?labelSelector=app%3Distiod");
    let list: Value = call::get(client, &path)
        .await?
        .require_success()?
        .object()?;
    Ok(list.pointer("/items/0").is_some())
}
