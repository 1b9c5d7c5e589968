//! Reports errors in resources where their authors look: in an Event about the resource and, for
//! Istio's kinds, in a condition of its status. [`gateway_api_status`](super::gateway_api_status)
//! writes the status of the Gateway API's objects.
//!
//! Only resources with an error get the condition. It becomes true when the last error is
//! corrected, also if that happened while no agent was running.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_objects::source_state::{Problem, Severity, SourceState, Subject};
use agent_objects::{KINDS, ObjectKey, Resource};
use agent_translate::status::conditions::with_times;
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use http::StatusCode;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::shared_status::Current;
use crate::call::{self, CallError, Response};
use crate::events::Events;
use crate::write_errors::ErrorReporter;

/// The type of the condition.
const CONDITION: &str = "isthmus.dev/Valid";
/// Maximum length of its message in bytes. The API server allows 32,768.
const MAX_MESSAGE: usize = 4_096;
/// Shortest and longest pause before a failed report is tried again.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Number of resources in one response of the API server.
const PAGE: usize = 500;

type ResourceKey = (&'static Resource, ObjectKey);
type Problems = BTreeMap<ResourceKey, Vec<Problem>>;

/// Where errors are found.
#[derive(Debug, Clone)]
pub struct ProblemFeeds {
    /// Resources that cannot be read.
    pub source: watch::Receiver<Arc<SourceState>>,
    /// Errors that only other objects show. The first change means that all resources were checked.
    pub routes: watch::Receiver<Arc<Vec<Problem>>>,
}

struct Reporter {
    client: Client,
    events: Events,
    /// The errors that are already reported.
    reported: Problems,
}

#[derive(Deserialize)]
struct List {
    metadata: ListMetadata,
    items: Vec<Current>,
}

#[derive(Deserialize)]
struct ListMetadata {
    #[serde(default)]
    r#continue: String,
}

/// Reports each error once, until the drain.
pub async fn run(
    client: Client,
    mut feeds: ProblemFeeds,
    errors: ErrorReporter,
    drain: DrainWatcher,
) {
    let mut reporter = Reporter {
        events: Events::new(client.clone()),
        client,
        reported: Problems::default(),
    };

    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    let mut were_checked = false;
    let mut knows_former = false;

    loop {
        were_checked |= feeds.routes.has_changed().unwrap_or(false);
        let problems = by_resource(
            &feeds.source.borrow_and_update().problems,
            &feeds.routes.borrow_and_update(),
        );

        let report = async {
            if were_checked && !knows_former {
                reporter.find_former().await?;
                knows_former = true;
            }
            reporter.update(&problems).await
        };

        let result = tokio::select! {
            result = report => result,
            () = drain.wait() => return,
        };
        errors.set(result.as_ref().err());

        match &result {
            Ok(()) => backoff.reset(),
            Err(message) => tracing::warn!(message, "cannot report validation errors, retrying"),
        }

        tokio::select! {
            Ok(()) = feeds.source.changed() => {}
            Ok(()) = feeds.routes.changed() => {}
            () = backoff.wait(), if result.is_err() => {}
            () = drain.wait() => return,
        }
    }
}

fn by_resource(source: &[Problem], routes: &[Problem]) -> Problems {
    let mut problems = Problems::new();
    for problem in source.iter().chain(routes) {
        if let Some(Subject::Object(kind, key)) = &problem.object {
            problems
                .entry((kind, key.clone()))
                .or_default()
                .push(problem.clone());
        }
    }

    problems
}

impl Reporter {
    /// Finds the conditions that an earlier agent left.
    async fn find_former(&mut self) -> Result<(), String> {
        for kind in KINDS
            .iter()
            .map(|kind| &kind.resource)
            .filter(|kind| kind.is_of_istio())
        {
            let mut next = String::new();
            loop {
                let query = format!("limit={PAGE}&continue={next}");
                let response = self
                    .get(kind, &|version| format!("{}?{query}", kind.path(version)))
                    .await?;
                let Some((_, response)) = response else { break };
                let list: List = response.object().map_err(|error| error.to_string())?;

                let has_error = |resource: &Current| {
                    conditions(&resource.status)
                        .0
                        .iter()
                        .any(|own| own["status"] != "True")
                };

                for Current { metadata, .. } in list.items.into_iter().filter(has_error) {
                    let key = ObjectKey {
                        namespace: metadata.namespace.into(),
                        name: metadata.name.into(),
                    };
                    self.reported.entry((kind, key)).or_default();
                }

                next = list.metadata.r#continue;
                if next.is_empty() {
                    break;
                }
            }
        }

        Ok(())
    }

    /// Reports what has changed. Returns the first error after it has tried all resources.
    async fn update(&mut self, problems: &Problems) -> Result<(), String> {
        let is_new = |(key, problems): &(&ResourceKey, &Vec<Problem>)| {
            self.reported.get(*key) != Some(problems)
        };

        let changed = problems.iter().filter(is_new).map(|(key, _)| key);
        let corrected = self
            .reported
            .keys()
            .filter(|key| !problems.contains_key(*key));
        let due: Vec<ResourceKey> = changed.chain(corrected).cloned().collect();
        let mut result = Ok(());

        for key in due {
            let of_resource = problems.get(&key).map(Vec::as_slice).unwrap_or_default();
            match self.report(&key, of_resource).await {
                Ok(()) if of_resource.is_empty() => drop(self.reported.remove(&key)),
                Ok(()) => drop(self.reported.insert(key, of_resource.to_vec())),
                Err(message) => {
                    result = result
                        .and_then(|()| Err(format!("{} {}: {message}", key.0.title(), key.1)));
                }
            }
        }

        result
    }

    async fn report(&mut self, key: &ResourceKey, problems: &[Problem]) -> Result<(), String> {
        let (kind, name) = key;
        let Some((version, response)) = self
            .get(kind, &|version| kind.object_path(version, name))
            .await?
        else {
            return Ok(());
        };

        let current: Current = response.object().map_err(|error| error.to_string())?;
        if kind.is_of_istio() {
            self.write_status(&kind.object_path(version, name), &current, problems)
                .await?;
        }

        let metadata = current.metadata;
        let resource = ObjectReference {
            api_version: Some(kind.api_version(version)),
            kind: Some(kind.kind.to_owned()),
            name: Some(metadata.name),
            namespace: Some(metadata.namespace).filter(|namespace| !namespace.is_empty()),
            uid: Some(metadata.uid),
            ..ObjectReference::default()
        };

        let reported = self
            .reported
            .get(key)
            .map(Vec::as_slice)
            .unwrap_or_default();

        for problem in problems
            .iter()
            .filter(|problem| !reported.contains(problem))
        {
            self.events
                .warn(
                    &resource,
                    problem.reason.camel_case(),
                    "Check",
                    text(problem),
                )
                .await;
        }

        Ok(())
    }

    async fn write_status(
        &self,
        path: &str,
        current: &Current,
        problems: &[Problem],
    ) -> Result<(), String> {
        let (own, mut next) = conditions(&current.status);
        let now = Time(k8s_openapi::jiff::Timestamp::now());
        let wanted = json!([condition(problems, current.metadata.generation)]);
        let wanted = with_times(wanted, &own.clone().into(), &now);
        let wanted = wanted.as_array().cloned().unwrap_or_default();
        if wanted == own {
            return Ok(());
        }

        next.extend(wanted);
        let response = current
            .patch_status(&self.client, path, json!({ "conditions": next }))
            .await;

        match response.map_err(|error| error.to_string())? {
            response if response.status.is_success() => Ok(()),
            // The kind has no status, or the resource was deleted.
            response if response.status == StatusCode::NOT_FOUND => Ok(()),
            response => Err(response.error_status().message),
        }
    }

    /// Gets `path` in the first version that the API server has. `None` without one.
    async fn get(
        &self,
        kind: &'static Resource,
        path: &(dyn Fn(&str) -> String + Sync),
    ) -> Result<Option<(&'static str, Response)>, String> {
        for version in kind.versions {
            let response = call::get(&self.client, &path(version)).await;
            match response.map_err(|error: CallError| error.to_string())? {
                response if response.status.is_success() => return Ok(Some((version, response))),
                response if response.status == StatusCode::NOT_FOUND => {}
                response => return Err(response.error_status().message),
            }
        }

        Ok(None)
    }
}

/// The conditions of this agent, and all others.
fn conditions(status: &Value) -> (Vec<Value>, Vec<Value>) {
    let all = status
        .get("conditions")
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    all.into_iter()
        .partition(|condition| condition.get("type") == Some(&json!(CONDITION)))
}

/// The condition of a resource. With warnings only, it is true.
fn condition(problems: &[Problem], generation: i64) -> Value {
    let is_valid = problems
        .iter()
        .all(|problem| problem.severity == Severity::Warning);
    let worst = problems
        .iter()
        .find(|problem| is_valid || problem.severity == Severity::Error);
    let mut message = problems.iter().map(text).collect::<Vec<_>>().join("\n");
    call::truncate(&mut message, MAX_MESSAGE);

    json!({
        "type": CONDITION,
        "status": if is_valid { "True" } else { "False" },
        "reason": worst.map_or_else(|| "Valid".to_owned(), |problem| problem.reason.camel_case()),
        "message": message,
        "observedGeneration": generation,
    })
}

fn text(problem: &Problem) -> String {
    let field = problem
        .field
        .as_ref()
        .map(|field| format!("{field}: "))
        .unwrap_or_default();
    format!("{field}{}", problem.message)
}

#[cfg(test)]
mod tests;
