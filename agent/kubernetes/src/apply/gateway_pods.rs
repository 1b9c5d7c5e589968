//! Creates the Envoys of Gateways: a ServiceAccount, a Deployment and a Service for each.
//!
//! The API server changes nothing if an object is as desired. All objects are therefore applied
//! again periodically, which also repairs deleted ones and tells the state of the Envoys. Gateways
//! own their objects, so their deletion needs no write.

mod cleanup;
mod objects;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::gateway::{GATEWAY_LABEL, MANAGED_LABEL};
use agent_objects::{GATEWAY_CONTROLLER, ObjectKey};
use agent_translate::ingress::EnvoyState;
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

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
    let writer = Writer {
        client: client.clone(),
        classes,
        states,
        errors,
        applied: BTreeMap::new(),
        apply_classes_at: Instant::now(),
    };

    // Any namespace can make the search slow, so no Gateway waits for it.
    tokio::select! {
        () = cleanup::run(client, desired.clone()) => {}
        () = writer.run(desired, cluster, drain) => {}
    }
}

/// Writes the objects of all Gateways, and the GatewayClasses.
struct Writer {
    client: Client,
    classes: Vec<&'static str>,
    states: watch::Sender<Arc<BTreeMap<ObjectKey, EnvoyState>>>,
    errors: ErrorReporter,
    applied: BTreeMap<ObjectKey, Applied>,
    apply_classes_at: Instant,
}

impl Writer {
    async fn run<T>(
        mut self,
        mut desired: watch::Receiver<Option<Arc<GatewayObjects>>>,
        mut cluster: watch::Receiver<T>,
        drain: DrainWatcher,
    ) {
        loop {
            let wanted = desired.borrow_and_update().clone();
            if let Some(wanted) = wanted {
                let has_more = tokio::select! {
                    has_more = self.write_turn(&wanted) => has_more,
                    () = drain.wait() => return,
                };
                if has_more {
                    continue;
                }
            }

            let next_at = self
                .applied
                .values()
                .map(|applied| applied.next_at)
                .fold(self.apply_classes_at, Instant::min);
            let has_pending = self.applied.values().any(|applied| !applied.is_settled);
            tokio::select! {
                Ok(()) = desired.changed() => {}
                Ok(()) = cluster.changed(), if has_pending => self.retry_pending_soon(),
                () = tokio::time::sleep_until(next_at) => {}
                () = drain.wait() => return,
            }
        }
    }

    /// Writes the Gateways that are due. Returns whether some must wait for the next turn.
    async fn write_turn(&mut self, wanted: &GatewayObjects) -> bool {
        let mut next = BTreeMap::clone(&self.states.borrow());
        next.retain(|key, _| wanted.contains_key(key));
        self.applied.retain(|key, _| {
            wanted
                .get(key)
                .is_some_and(|(_, objects)| !objects.is_empty())
        });

        let mut has_more = false;
        let mut written: BTreeMap<_, usize> = BTreeMap::new();
        for (key, objects) in due(wanted, &self.applied) {
            let count = written.entry(&key.namespace).or_default();
            if *count == MAX_PER_TURN {
                has_more = true;
                continue;
            }

            *count += 1;
            self.write_gateway(key, objects, &mut next).await;
        }

        send_if_changed(&self.states, Arc::new(next));
        self.errors.set(
            self.applied
                .values()
                .filter_map(|applied| applied.error.as_ref()),
        );
        self.apply_classes_if_due().await;
        has_more
    }

    /// Writes one Gateway, updates its entry in `states`, and schedules its next write.
    async fn write_gateway(
        &mut self,
        key: &ObjectKey,
        objects: &[Value],
        states: &mut BTreeMap<ObjectKey, EnvoyState>,
    ) {
        let error = match objects::apply(&self.client, objects).await {
            Ok(state) => {
                states.insert(key.clone(), state);
                None
            }
            // The Gateway keeps its status, also if this replica has just become the leader.
            Err(message) => {
                tracing::warn!(gateway = %key, message, "cannot create the Envoys of a Gateway, retrying");
                Some(format!("Gateway {key}: {message}"))
            }
        };

        let is_settled = states
            .get(key)
            .is_some_and(|it| it.is_ready && !it.addresses.is_empty());
        let mut backoff = self
            .applied
            .remove(key)
            .filter(|last| last.objects == *objects && !is_settled)
            .map_or_else(|| Backoff::new(PENDING.0, PENDING.1), |last| last.backoff);
        let delay = if is_settled {
            INTERVAL
        } else {
            backoff.next_delay()
        };

        let applied = Applied {
            objects: objects.to_vec(),
            next_at: Instant::now() + delay,
            is_settled,
            error,
            backoff,
        };
        self.applied.insert(key.clone(), applied);
    }

    async fn apply_classes_if_due(&mut self) {
        if Instant::now() < self.apply_classes_at {
            return;
        }
        self.apply_classes_at = Instant::now() + INTERVAL;

        for class in &self.classes {
            if let Err(message) = apply_class(&self.client, class).await {
                tracing::warn!(
                    class,
                    message,
                    "cannot create the GatewayClass, retrying; delete it if it belongs to a removed controller"
                );
            }
        }
    }

    fn retry_pending_soon(&mut self) {
        for pending in self
            .applied
            .values_mut()
            .filter(|applied| !applied.is_settled)
        {
            pending.next_at = pending.next_at.min(Instant::now() + AFTER_CHANGE);
            pending.backoff.reset();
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

fn message(outcome: Outcome) -> String {
    match outcome {
        Outcome::Forbidden { verb } => format!("the agent's ClusterRole lacks the verb {verb:?}"),
        Outcome::Rejected { message, .. } | Outcome::Failed(message) => message,
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests;
