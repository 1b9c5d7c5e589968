//! Deletes the objects that no gateway needs any longer.

use std::sync::Arc;

use agent_inject::gateway::{MANAGED_LABEL, internal_name};
use http::Method;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{GatewayObjects, INTERVAL, RESOURCES, is_managed, message, path, text};
use crate::apply::outcome::{Outcome, classify};
use crate::apply::target::Part;
use crate::call;

/// Number of Deployments in one response. It fits into the limit for responses, even if each has
/// the maximum size of 1.5 MiB.
const PAGE: usize = 5;

type Desired = watch::Receiver<Option<Arc<GatewayObjects>>>;

/// Periodically deletes the objects of removed Istio Gateways, and of Gateways that another
/// controller manages now. Never returns.
pub(super) async fn run(client: Client, mut desired: Desired) {
    // Fails only when the agent stops.
    let _ = desired.wait_for(Option::is_some).await;

    loop {
        if let Err(message) = search(&client, &desired).await {
            tracing::warn!(
                message,
                "cannot delete the Envoys of former Gateways, retrying"
            );
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the first error after it has tried all Deployments.
async fn search(client: &Client, desired: &Desired) -> Result<(), String> {
    let (label, value) = MANAGED_LABEL;
    let mut next = String::new();
    let mut result = Ok(());

    loop {
        let page = format!(
            "/apis/apps/v1/deployments?labelSelector={label}%3D{value}&limit={PAGE}&continue={next}"
        );
        let response = call::get(client, &page)
            .await
            .map_err(|error| error.to_string())?;
        if !response.status.is_success() {
            return Err(response.error_status().message);
        }

        let list: Value = response.object().map_err(|error| error.to_string())?;
        for deployment in list
            .get("items")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
        {
            // Read after the page, so that it includes each Gateway whose Deployment the page has.
            let wanted = desired.borrow().clone();
            if let Some(wanted) = wanted
                && is_managed(deployment)
            {
                result = result.and(delete_unused(client, deployment, &wanted).await);
            }
        }

        text(&list, "/metadata/continue").clone_into(&mut next);
        if next.is_empty() {
            return result;
        }
    }
}

/// Deletes a Deployment and the objects that belong to it, as far as no Gateway needs them.
async fn delete_unused(
    client: &Client,
    deployment: &Value,
    wanted: &GatewayObjects,
) -> Result<(), String> {
    let [namespace, name] =
        ["/metadata/namespace", "/metadata/name"].map(|field| text(deployment, field));
    let is_wanted = |kind: &str, name: &str| {
        let fields = ["/kind", "/metadata/namespace", "/metadata/name"];
        wanted
            .values()
            .flat_map(|(_, objects)| objects)
            .any(|object| fields.map(|field| text(object, field)) == [kind, namespace, name])
    };

    if wanted.iter().any(|(key, (own, objects))| {
        objects.is_empty() && (&*key.namespace, own.as_str()) == (namespace, name)
    }) {
        return Ok(());
    }

    let internal = internal_name(name);
    let account = text(deployment, "/spec/template/spec/serviceAccountName");
    let name_of = |kind| {
        if kind == "ServiceAccount" && !account.is_empty() {
            account
        } else {
            name
        }
    };

    let mut unused = Vec::new();
    if !is_wanted("Service", &internal) {
        unused.push(("Service", internal.as_str()));
    }

    if !is_wanted("Deployment", name) {
        unused.extend(RESOURCES.map(|(kind, _)| (kind, name_of(kind))));
    }

    for (kind, name) in unused {
        let Some(path) = path(kind, namespace) else {
            continue;
        };
        let deleted = delete_managed(client, &format!("{path}/{name}")).await;
        deleted.map_err(|message| format!("{kind} {name}: {message}"))?;
    }

    Ok(())
}

/// Deletes an object, unless it belongs to a user.
pub(super) async fn delete_managed(client: &Client, path: &str) -> Result<(), String> {
    let current = call::get(client, path)
        .await
        .map_err(|error| error.to_string())?;
    if !current.status.is_success() {
        return Ok(());
    }

    let current: Value = current.object().map_err(|error| error.to_string())?;
    if !is_managed(&current) {
        return Ok(());
    }

    let options =
        json!({ "preconditions": { "uid": text(&current, "/metadata/uid") } }).to_string();
    let deleted = call::call(
        client,
        Method::DELETE,
        path,
        call::JSON,
        call::JSON,
        options.into_bytes(),
    )
    .await;

    match classify(Part::deletion, deleted) {
        Outcome::Done(_) | Outcome::Gone | Outcome::Conflict => Ok(()),
        other => Err(message(other)),
    }
}
