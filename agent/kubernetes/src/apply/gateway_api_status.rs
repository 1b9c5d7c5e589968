//! Writes the status of the Gateway API's objects: routes, Gateways, GatewayClasses and
//! ListenerSets.
//!
//! All controllers of a route share the list `status.parents`, which server-side apply can only
//! replace as a whole. This writer therefore reads the object, changes its own entries, and writes
//! the status if the object is still the same. The [`Controller`](super::Controller) cannot do
//! that: it applies fields that only it sets.
//!
//! An object that needs another write soon after the last one waits longer each time. This limits
//! retries, and writes if another controller changes the same fields.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_objects::RouteObject;
use agent_objects::source_state::Problem;
use agent_translate::Translation;
use agent_translate::cluster::{MeshObjects, RouteKey};
use agent_translate::ingress::Ingresses;
use agent_translate::status::conditions::with_times;
use agent_translate::status::{Rejections, RouteStatuses};
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use futures::StreamExt;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use super::outcome::{Outcome, classify};
use super::shared_status::Current;
use super::target::Part;
use crate::call;
use crate::write_errors::ErrorReporter;

/// Maximum number of concurrent writes.
const MAX_IN_FLIGHT: usize = 8;
/// Pause after each comparison. In a large cluster, endpoints change all the time.
const INTERVAL: Duration = Duration::from_millis(200);
/// First and longest pause between writes of one object.
const PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(60));

type Update<'a> = Box<dyn Fn(&Value) -> Option<Value> + Send + Sync + 'a>;

/// An object whose status this writer maintains.
struct StatusTarget<'a> {
    key: &'a RouteKey,
    /// The version of the spec that the status is about.
    generation: i64,
    /// The status in the last version that the watch has delivered.
    known: Value,
    /// The fields that must change in a status; `None` if it is up to date.
    update: Update<'a>,
}

/// The pause after a write.
#[derive(Debug)]
struct Pause {
    until: Instant,
    /// When the next write counts as the first one again.
    forgotten_at: Instant,
    backoff: Backoff,
}

/// Writes each status that is missing or outdated, until the drain.
pub async fn run(
    client: Client,
    mut translations: watch::Receiver<Option<Arc<Translation>>>,
    mut problems: watch::Receiver<Arc<Vec<Problem>>>,
    errors: ErrorReporter,
    drain: DrainWatcher,
) {
    let mut pauses = BTreeMap::new();

    let mut failing = false;
    loop {
        let translation = translations.borrow_and_update().clone();
        let rejections = Rejections::new(&problems.borrow_and_update());
        let start = Instant::now();

        if let Some(translation) = translation {
            let Translation {
                mesh, ingresses, ..
            } = translation.as_ref();

            let statuses = RouteStatuses::new(&translation).with_rejections(&rejections);
            let now = Time(k8s_openapi::jiff::Timestamp::now());
            let targets =
                routes(mesh, &statuses, &now).chain(gateways(ingresses, &rejections, &now));
            let targets = targets.chain(policies(ingresses, &now)).collect();
            let result = tokio::select! {
                result = write_outdated(&client, targets, &mut pauses, start) => result,
                () = drain.wait() => return,
            };

            if let Some(result) = result {
                if !failing && let Err(error) = &result {
                    tracing::warn!(
                        error,
                        "cannot write the status of Gateways or routes, retrying"
                    );
                }
                failing = result.is_err();
                errors.set(result.err());
            }

            if !(mesh.routes.is_empty() && ingresses.statuses.is_empty()) {
                tokio::select! {
                    () = tokio::time::sleep(INTERVAL) => {}
                    () = drain.wait() => return,
                }
            }
        }

        // Other pauses were over when the writes above began.
        let retry_at = pauses
            .values()
            .map(|pause: &Pause| pause.until)
            .filter(|until| start < *until)
            .min();

        tokio::select! {
            Ok(()) = translations.changed() => {}
            Ok(()) = problems.changed() => {}
            () = tokio::time::sleep_until(retry_at.unwrap_or(start)), if retry_at.is_some() => {}
            () = drain.wait() => return,
        }
    }
}

/// The routes. Other controllers have entries in their status.
fn routes<'a>(
    mesh: &'a MeshObjects,
    statuses: &'a RouteStatuses<'a>,
    now: &'a Time,
) -> impl Iterator<Item = StatusTarget<'a>> {
    mesh.routes.iter().map(move |(key, route)| {
        let update = move |status: &Value| {
            shared(status, "parents", |own| {
                statuses.entries(key, route, own, now)
            })
        };

        let known = json!({ "parents": route.status });
        StatusTarget {
            key,
            generation: route.generation,
            known,
            update: Box::new(update),
        }
    })
}

/// The BackendTLSPolicies. Other controllers have entries in their status.
fn policies<'a>(ingresses: &'a Ingresses, now: &'a Time) -> impl Iterator<Item = StatusTarget<'a>> {
    ingresses.policies.iter().map(move |(key, planned)| {
        let entries =
            move |own: &[Value]| match with_times(planned.status.clone(), &own.into(), now) {
                Value::Array(entries) => entries,
                _ => Vec::new(),
            };

        let update = move |status: &Value| shared(status, "ancestors", entries);
        let generation = planned.generation;
        let known = planned.known.clone();

        StatusTarget {
            key,
            generation,
            known,
            update: Box::new(update),
        }
    })
}

/// The list in `status` with the agent's new entries and those of other controllers; `None` if it
/// is up to date.
fn shared(status: &Value, list: &str, entries: impl Fn(&[Value]) -> Vec<Value>) -> Option<Value> {
    let all = status
        .get(list)
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    let (own, mut next): (Vec<Value>, Vec<Value>) = all.into_iter().partition(RouteObject::is_own);
    let entries = entries(&own);
    if entries == own {
        return None;
    }

    next.extend(entries);
    Some(json!({ list: next }))
}

/// The GatewayClasses, Gateways and ListenerSets of this controller.
fn gateways<'a>(
    ingresses: &'a Ingresses,
    rejections: &'a Rejections,
    now: &'a Time,
) -> impl Iterator<Item = StatusTarget<'a>> {
    ingresses.statuses.iter().map(move |(key, planned)| {
        let update = move |status: &Value| {
            let wanted = with_times(
                rejections.add_to(planned.status.clone(), key, planned.generation),
                status,
                now,
            );
            let is_current = |(name, value): (&String, &Value)| status.get(name) == Some(value);
            let is_current = wanted.as_object().into_iter().flatten().all(is_current);
            if is_current {
                return None;
            }

            Some(wanted)
        };

        let generation = planned.generation;
        let known = planned.known.clone();

        StatusTarget {
            key,
            generation,
            known,
            update: Box::new(update),
        }
    })
}

/// Writes what is outdated and not paused. Returns the first error, or `None` if there is nothing
/// to write.
async fn write_outdated(
    client: &Client,
    targets: Vec<StatusTarget<'_>>,
    pauses: &mut BTreeMap<RouteKey, Pause>,
    start: Instant,
) -> Option<Result<(), String>> {
    pauses.retain(|_, pause| start < pause.forgotten_at);
    let is_due = |target: &StatusTarget<'_>| {
        let is_paused = pauses
            .get(target.key)
            .is_some_and(|pause| start < pause.until);
        !is_paused && (target.update)(&target.known).is_some()
    };

    let due: Vec<_> = targets.into_iter().filter(is_due).collect();
    let mut writes = Vec::new();
    for target in &due {
        writes.push(async move { (target.key, write(client, target).await) });
    }

    let mut writes = futures::stream::iter(writes).buffer_unordered(MAX_IN_FLIGHT);

    let mut all = None;
    while let Some((key, result)) = writes.next().await {
        let new = || Pause {
            until: start,
            forgotten_at: start,
            backoff: Backoff::new(PAUSE.0, PAUSE.1),
        };

        let pause = pauses.entry(key.clone()).or_insert_with(new);
        let delay = pause.backoff.next_delay();
        pause.until = Instant::now() + delay;
        pause.forgotten_at = pause.until + delay.max(Duration::from_secs(1));
        all = all.filter(Result::is_err).or(Some(result));
    }

    all
}

/// Updates the status of one object.
async fn write(client: &Client, target: &StatusTarget<'_>) -> Result<(), String> {
    let (kind, name) = target.key;
    let path = kind.object_path("v1", name);
    let describe = |message: String| format!("{} {name}: {message}", kind.kind);

    let current: Current = match call::get(client, &path).await {
        Ok(response) if response.status.is_success() => response
            .object()
            .map_err(|error| describe(error.to_string()))?,
        other => return check(classify(Part::status, other)).map_err(describe),
    };

    // The watch is about to deliver a new version.
    if current.metadata.generation != target.generation {
        return Ok(());
    }

    let Some(status) = (target.update)(&current.status) else {
        return Ok(());
    };

    let response = current.patch_status(client, &path, status).await;
    check(classify(Part::status, response)).map_err(describe)
}

fn check(outcome: Outcome) -> Result<(), String> {
    match outcome {
        // The pause ends with another attempt if the object still exists.
        Outcome::Done(_) | Outcome::Conflict | Outcome::Gone => Ok(()),
        Outcome::Forbidden { verb } => {
            Err(format!("the agent's ClusterRole lacks the verb {verb:?}"))
        }
        Outcome::NoSuchKind => Err("the API server does not serve version v1".to_owned()),
        Outcome::Overloaded(_) => Err("the API server is overloaded".to_owned()),
        Outcome::Rejected { message, .. } | Outcome::Failed(message) => Err(message),
    }
}

#[cfg(test)]
mod tests;
