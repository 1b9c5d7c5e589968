//! Writes the objects of one Gateway, and reads the state of its Envoys from the responses.

use agent_inject::gateway::FIXED_REPLICAS;
use agent_translate::ingress::{EnvoyState, GatewayAddress};
use http::StatusCode;
use kube::Client;
use serde_json::{Value, json};

use super::cleanup::delete_managed;
use super::{is_managed, message, path, text};
use crate::apply::FIELD_MANAGER;
use crate::apply::outcome::classify;
use crate::apply::target::Part;
use crate::call;

/// Applies all objects of a Gateway.
pub(super) async fn apply(client: &Client, objects: &[Value]) -> Result<EnvoyState, String> {
    let mut state = EnvoyState::default();
    let mut has_service = false;

    for object in objects {
        let kind = text(object, "/kind");
        let name = text(object, "/metadata/name");
        let Some(path) = path(kind, text(object, "/metadata/namespace")) else {
            continue;
        };

        let path = format!("{path}/{name}");
        let describe = |message: String| format!("{kind} {name}: {message}");
        prepare(client, &path, object).await.map_err(describe)?;
        let current = write(client, &path, object.clone())
            .await
            .map_err(describe)?;

        match kind {
            "Deployment" => state.is_ready = current.pointer("/status/readyReplicas").is_some(),
            // The first Service has the addresses.
            "Service" if !has_service => {
                has_service = true;
                state.addresses = addresses(&current);
            }
            _ => {}
        }
    }

    Ok(state)
}

/// Checks that the object at `path` may be overwritten. Deletes it if it cannot become `object`.
async fn prepare(client: &Client, path: &str, object: &Value) -> Result<(), String> {
    let current = call::get(client, path)
        .await
        .map_err(|error| error.to_string())?;
    if !current.status.is_success() {
        return Ok(());
    }

    // An object of the same name can belong to a user.
    let current: Value = current.object().map_err(|error| error.to_string())?;
    if !is_managed(&current) {
        return Err("exists and does not belong to the Gateway; rename one of them".to_owned());
    }

    // A cluster IP cannot change.
    if object
        .pointer("/spec/clusterIP")
        .is_some_and(|wanted| current.pointer("/spec/clusterIP") != Some(wanted))
    {
        delete_managed(client, path).await?;
    }
    Ok(())
}

/// Applies `object`, and returns it as the API server has stored it.
async fn write(client: &Client, path: &str, mut object: Value) -> Result<Value, String> {
    // By default, the number of pods is set only once, and not by the apply, so that others can
    // scale the Deployment.
    let is_fixed = object
        .pointer("/metadata/annotations")
        .is_some_and(|all| all.get(FIXED_REPLICAS).is_some());
    let replicas = if is_fixed {
        None
    } else {
        object
            .get_mut("spec")
            .and_then(|spec| spec.as_object_mut()?.remove("replicas"))
    };

    let apply = format!("{path}?fieldManager={FIELD_MANAGER}&force=true");
    let mut result = call::patch(client, &apply, call::APPLY, &object).await;
    if let Some(replicas) = replicas
        && result
            .as_ref()
            .is_ok_and(|it| it.status == StatusCode::CREATED)
    {
        let patch = json!({ "spec": { "replicas": replicas } });
        result = call::patch(client, path, call::MERGE, &patch).await;
    }

    match result {
        Ok(response) if response.status.is_success() => {
            response.object().map_err(|error| error.to_string())
        }
        other => Err(message(classify(Part::object, other))),
    }
}

/// The addresses of a Service: those of its load balancer, or its cluster IPs.
fn addresses(service: &Value) -> Vec<GatewayAddress> {
    if text(service, "/spec/type") != "LoadBalancer" {
        let ips = service
            .pointer("/spec/clusterIPs")
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        return ips
            .filter_map(|ip| Some(GatewayAddress::Ip(ip.as_str()?.parse().ok()?)))
            .collect();
    }

    let ingress = service
        .pointer("/status/loadBalancer/ingress")
        .and_then(Value::as_array);

    let address = |entry: &Value| match entry.get("ip").and_then(Value::as_str) {
        Some(ip) => Some(GatewayAddress::Ip(ip.parse().ok()?)),
        None => Some(GatewayAddress::Hostname(
            entry.get("hostname")?.as_str()?.to_owned(),
        )),
    };
    ingress.into_iter().flatten().filter_map(address).collect()
}
