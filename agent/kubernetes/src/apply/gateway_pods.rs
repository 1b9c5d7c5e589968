//! Creates the Envoys of Gateways: a ServiceAccount, a Deployment and a Service for each.
//!
//! The API server changes nothing if an object is as desired. All objects are therefore applied
//! again periodically, which also repairs deleted ones and tells the state of the Envoys. Gateways
//! own their objects, so their deletion needs no write.

mod cleanup;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::gateway::{FIXED_REPLICAS, GATEWAY_LABEL, MANAGED_LABEL};
use agent_objects::{GATEWAY_CONTROLLER, ObjectKey};
use agent_translate::ingress::{EnvoyState, GatewayAddress};
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use http::StatusCode;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use self::cleanup::delete_managed;
use super::FIELD_MANAGER;
use super::outcome::{Outcome, classify};
use super::target::Part;
use crate::call;
use crate::write_errors::ErrorReporter;

/// Time between two writes of the same objects.
const INTERVAL: Duration = Duration::from_secs(30);
/// The same while clients cannot connect yet.
const PENDING: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// The same after a change in the cluster, such as a pod that is ready now.
const AFTER_CHANGE: Duration = Duration::from_millis(300);
/// Maximum number of Gateways of one namespace that are written before the other namespaces have
/// their turn.
const MAX_PER_TURN: usize = 4;
/// The resources, in the order in which they are deleted.
const RESOURCES: [(&str, &str); 4] = [
    (
        "PodDisruptionBudget",
        "/apis/policy/v1/namespaces/{}/poddisruptionbudgets",
    ),
    ("Service", "/api/v1/namespaces/{}/services"),
    ("Deployment", "/apis/apps/v1/namespaces/{}/deployments"),
    ("ServiceAccount", "/api/v1/namespaces/{}/serviceaccounts"),
];

/// The name of each gateway's Deployment, and its objects. Without any, the existing ones stay as
/// they are.
pub type GatewayObjects = BTreeMap<ObjectKey, (String, Vec<Value>)>;

/// The last write for a Gateway.
struct Applied {
    objects: Vec<Value>,
    next_at: Instant,
    /// Whether clients can connect.
    is_settled: bool,
    error: Option<String>,
    backoff: Backoff,
}

/// Maintains the objects until the drain, and publishes the state of the Envoys. `cluster` changes
/// with any object of the cluster.
pub async fn run<T>(
    client: Client,
    classes: Vec<&'static str>,
    desired: watch::Receiver<Option<Arc<GatewayObjects>>>,
    cluster: watch::Receiver<T>,
    states: watch::Sender<Arc<BTreeMap<ObjectKey, EnvoyState>>>,
    errors: ErrorReporter,
    drain: DrainWatcher,
) {
    // Any namespace can make the search slow, so no Gateway waits for it.
    tokio::select! {
        () = cleanup::run(client.clone(), desired.clone()) => {}
        () = apply_all(client, classes, desired, cluster, states, errors, drain) => {}
    }
}

async fn apply_all<T>(
    client: Client,
    classes: Vec<&'static str>,
    mut desired: watch::Receiver<Option<Arc<GatewayObjects>>>,
    mut cluster: watch::Receiver<T>,
    states: watch::Sender<Arc<BTreeMap<ObjectKey, EnvoyState>>>,
    errors: ErrorReporter,
    drain: DrainWatcher,
) {
    let mut applied: BTreeMap<ObjectKey, Applied> = BTreeMap::new();

    let mut search_at = Instant::now();
    loop {
        let wanted = desired.borrow_and_update().clone();

        let mut has_more = false;
        if let Some(wanted) = wanted {
            let update = async {
                let mut next = BTreeMap::clone(&states.borrow());
                next.retain(|key, _| wanted.contains_key(key));

                applied.retain(|key, _| {
                    wanted
                        .get(key)
                        .is_some_and(|(_, objects)| !objects.is_empty())
                });

                let mut written: BTreeMap<_, usize> = BTreeMap::new();
                for (key, objects) in due(&wanted, &applied) {
                    let count = written.entry(&key.namespace).or_default();
                    if *count == MAX_PER_TURN {
                        has_more = true;
                        continue;
                    }

                    *count += 1;
                    let result = apply(&client, objects).await;
                    let error = result
                        .as_ref()
                        .err()
                        .map(|message| format!("Gateway {key}: {message}"));

                    match result {
                        Ok(state) => {
                            next.insert(key.clone(), state);
                        }
                        // The Gateway keeps its status, also if this replica has just become the
                        // leader.
                        Err(message) => {
                            tracing::warn!(gateway = %key, message, "cannot create the Envoys of a Gateway, retrying");
                        }
                    }

                    let is_settled = next
                        .get(key)
                        .is_some_and(|it| it.is_ready && !it.addresses.is_empty());
                    let mut backoff = applied
                        .remove(key)
                        .filter(|last| last.objects == *objects && !is_settled)
                        .map_or_else(|| Backoff::new(PENDING.0, PENDING.1), |last| last.backoff);

                    let delay = if is_settled {
                        INTERVAL
                    } else {
                        backoff.next_delay()
                    };

                    let next_at = Instant::now() + delay;

                    applied.insert(
                        key.clone(),
                        Applied {
                            objects: objects.clone(),
                            next_at,
                            is_settled,
                            error,
                            backoff,
                        },
                    );
                }

                send_if_changed(&states, Arc::new(next));
                errors.set(
                    applied
                        .values()
                        .filter_map(|applied| applied.error.as_ref()),
                );

                if search_at <= Instant::now() {
                    search_at = Instant::now() + INTERVAL;

                    for class in &classes {
                        if let Err(message) = apply_class(&client, class).await {
                            tracing::warn!(
                                class,
                                message,
                                "cannot create the GatewayClass, retrying; delete it if it belongs to a removed controller"
                            );
                        }
                    }
                }
            };

            tokio::select! {
                () = update => {}
                () = drain.wait() => return,
            }
        }

        if has_more {
            continue;
        }

        let next_at = applied
            .values()
            .map(|applied| applied.next_at)
            .min()
            .unwrap_or(search_at)
            .min(search_at);

        tokio::select! {
            Ok(()) = desired.changed() => {}
            Ok(()) = cluster.changed(), if applied.values().any(|applied| !applied.is_settled) => {
                for pending in applied.values_mut().filter(|applied| !applied.is_settled) {
                    pending.next_at = pending.next_at.min(Instant::now() + AFTER_CHANGE);
                    pending.backoff.reset();
                }
            }
            () = tokio::time::sleep_until(next_at) => {}
            () = drain.wait() => return,
        }
    }
}

/// The Gateways to write now: those with changed objects first, then those that have waited
/// longest.
fn due<'a>(
    wanted: &'a GatewayObjects,
    applied: &BTreeMap<ObjectKey, Applied>,
) -> Vec<(&'a ObjectKey, &'a Vec<Value>)> {
    let now = Instant::now();

    let mut due = Vec::new();
    for (key, (_, objects)) in wanted
        .iter()
        .filter(|(_, (_, objects))| !objects.is_empty())
    {
        let next_at = applied
            .get(key)
            .filter(|last| last.objects == *objects)
            .map(|last| last.next_at);
        if next_at.is_none_or(|at| at <= now) {
            due.push((next_at, key, objects));
        }
    }

    due.sort_by_key(|(next_at, ..)| *next_at);
    due.into_iter()
        .map(|(_, key, objects)| (key, objects))
        .collect()
}

/// Creates the GatewayClass, if the API server has the kind.
async fn apply_class(client: &Client, name: &str) -> Result<(), String> {
    let class = json!({
        "apiVersion": "gateway.networking.k8s.io/v1",
        "kind": "GatewayClass",
        "metadata": { "name": name, "labels": { MANAGED_LABEL.0: MANAGED_LABEL.1 } },
        "spec": { "controllerName": GATEWAY_CONTROLLER },
    });

    let path = format!(
        "/apis/gateway.networking.k8s.io/v1/gatewayclasses/{name}?fieldManager={FIELD_MANAGER}&force=true"
    );

    match classify(
        Part::object,
        call::patch(client, &path, call::APPLY, &class).await,
    ) {
        Outcome::Done(_) | Outcome::NoSuchKind | Outcome::Gone => Ok(()),
        other => Err(message(other)),
    }
}

/// Applies all objects of a Gateway.
async fn apply(client: &Client, objects: &[Value]) -> Result<EnvoyState, String> {
    let mut state = EnvoyState::default();

    // The first Service has the addresses.
    let mut has_service = false;

    for object in objects {
        let kind = text(object, "/kind");
        let name = text(object, "/metadata/name");
        let Some(path) = path(kind, text(object, "/metadata/namespace")) else {
            continue;
        };

        let path = format!("{path}/{name}");
        let describe = |message: String| format!("{kind} {name}: {message}");

        // An object of the same name can belong to a user.
        let current = call::get(client, &path)
            .await
            .map_err(|error| describe(error.to_string()))?;

        if current.status.is_success() {
            let current: Value = current
                .object()
                .map_err(|error| describe(error.to_string()))?;

            if !is_managed(&current) {
                return Err(describe(
                    "exists and does not belong to the Gateway; rename one of them".to_owned(),
                ));
            }

            // A cluster IP cannot change.
            if object
                .pointer("/spec/clusterIP")
                .is_some_and(|wanted| current.pointer("/spec/clusterIP") != Some(wanted))
            {
                delete_managed(client, &path).await.map_err(describe)?;
            }
        }

        // By default, the number of pods is set only once, and not by the apply, so that others can
        // scale the Deployment.
        let mut object = object.clone();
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
            result = call::patch(
                client,
                &path,
                call::MERGE,
                &json!({ "spec": { "replicas": replicas } }),
            )
            .await;
        }

        match result {
            Ok(response) if response.status.is_success() => {
                let current: Value = response
                    .object()
                    .map_err(|error| describe(error.to_string()))?;

                match kind {
                    "Deployment" => {
                        state.is_ready = current.pointer("/status/readyReplicas").is_some()
                    }
                    "Service" if !std::mem::replace(&mut has_service, true) => {
                        state.addresses = addresses(&current)
                    }
                    _ => {}
                }
            }
            other => return Err(describe(message(classify(Part::object, other)))),
        }
    }

    Ok(state)
}

fn path(kind: &str, namespace: &str) -> Option<String> {
    let (_, path) = RESOURCES.into_iter().find(|(other, _)| *other == kind)?;
    Some(path.replace("{}", namespace))
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn is_managed(object: &Value) -> bool {
    let labels = object.pointer("/metadata/labels");
    let has = |name: &str| labels.and_then(|labels| labels.get(name)).is_some();
    labels.and_then(|labels| labels.get(MANAGED_LABEL.0)) == Some(&json!(MANAGED_LABEL.1))
        && has(GATEWAY_LABEL)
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

fn message(outcome: Outcome) -> String {
    match outcome {
        Outcome::Forbidden { verb } => format!("the agent's ClusterRole lacks the verb {verb:?}"),
        Outcome::Rejected { message, .. } | Outcome::Failed(message) => message,
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests;
