//! Deletes the objects that no gateway needs any longer.

use agent_inject::gateway::{MANAGED_LABEL, internal_name};
use http::Method;
use kube::Client;
use serde_json::{Value, json};

use super::{GatewayObjects, RESOURCES, is_managed, message, path, text};
use crate::apply::outcome::{Outcome, classify};
use crate::apply::target::Part;
use crate::call;

/// Deletes the objects of Gateways that another controller manages now.
pub(super) async fn delete_others(client: &Client, wanted: &GatewayObjects) -> Result<(), String> {
    let all = format!("/apis/apps/v1/deployments?labelSelector={}%3D{}", MANAGED_LABEL.0, MANAGED_LABEL.1);
    let response = call::get(client, &all).await.map_err(|error| error.to_string())?;
    if !response.status.is_success() {
        return Err(response.error_status().message);
    }
    let list: Value = response.object().map_err(|error| error.to_string())?;
    for deployment in list.get("items").and_then(Value::as_array).into_iter().flatten() {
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
            continue;
        }
        let (internal, account) =
            (internal_name(name), text(deployment, "/spec/template/spec/serviceAccountName"));
        let name_of = |kind| if kind == "ServiceAccount" && !account.is_empty() { account } else { name };
        let mut unused = Vec::new();
        if !is_wanted("Service", &internal) {
            unused.push(("Service", internal.as_str()));
        }
        if !is_wanted("Deployment", name) {
            unused.extend(RESOURCES.map(|(kind, _)| (kind, name_of(kind))));
        }
        for (kind, name) in unused {
            let Some(path) = path(kind, namespace) else { continue };
            let deleted = delete_managed(client, &format!("{path}/{name}")).await;
            deleted.map_err(|message| format!("{kind} {name}: {message}"))?;
        }
    }
    Ok(())
}

/// Deletes an object, unless it belongs to a user.
pub(super) async fn delete_managed(client: &Client, path: &str) -> Result<(), String> {
    let current = call::get(client, path).await.map_err(|error| error.to_string())?;
    if !current.status.is_success() {
        return Ok(());
    }
    let current: Value = current.object().map_err(|error| error.to_string())?;
    if !is_managed(&current) {
        return Ok(());
    }
    let options = json!({ "preconditions": { "uid": text(&current, "/metadata/uid") } }).to_string();
    let deleted =
        call::call(client, Method::DELETE, path, call::JSON, call::JSON, options.into_bytes()).await;
    match classify(Part::deletion, deleted) {
        Outcome::Done(_) | Outcome::Gone | Outcome::Conflict => Ok(()),
        other => Err(message(other)),
    }
}
