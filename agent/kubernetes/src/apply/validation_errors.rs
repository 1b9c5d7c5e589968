//! Reports errors in resources where their authors look: in an Event about the resource and in the
//! [`conditions`] of its status. [`gateway_api_status`](super::gateway_api_status) writes the
//! status of the Gateway API's objects, and the MCS controller that of ServiceExports.
//!
//! Each resource of Isthmus gets conditions. Of Istio's resources, only those with an error do.
//! That condition becomes true when the last error is corrected, also if no agent was running then.

mod conditions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_objects::source_state::{Generation, Generations, Problem, Reason, SourceState, Subject};
use agent_objects::{KINDS, Kind, ObjectKey, Resource, ServiceExport};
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

/// Shortest and longest pause before a failed report is tried again.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Number of resources in one response of the API server.
const PAGE: usize = 500;

type ResourceKey = (&'static Resource, ObjectKey);
type Problems = BTreeMap<ResourceKey, Outcome>;

/// What is reported about one resource.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Outcome {
    problems: Vec<Problem>,
    /// The version that was checked. A resource that replaces another one can have the same
    /// problems, and needs its own report.
    generation: Option<Generation>,
}

impl Outcome {
    fn uid(&self) -> Option<&str> {
        Some(&self.generation.as_ref()?.uid)
    }
}

/// Where errors are found.
#[derive(Debug, Clone)]
pub struct ProblemFeeds {
    /// Resources that cannot be read.
    pub source: watch::Receiver<Arc<SourceState>>,
    /// Errors that only other objects show. The first change means that all resources were checked.
    pub routes: watch::Receiver<Arc<Vec<Problem>>>,
    /// The versions for which `routes` has all errors.
    pub checked: watch::Receiver<Arc<Generations>>,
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
        // Read first, because it is sent after the errors.
        let checked = Arc::clone(&feeds.checked.borrow_and_update());
        let problems = by_resource(
            &feeds.source.borrow_and_update().problems,
            &feeds.routes.borrow_and_update(),
            &checked,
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
            Ok(()) = feeds.checked.changed() => {}
            () = backoff.wait(), if result.is_err() => {}
            () = drain.wait() => return,
        }
    }
}

fn by_resource(source: &[Problem], routes: &[Problem], checked: &Generations) -> Problems {
    let mut outcomes = Problems::new();
    for problem in source.iter().chain(routes) {
        let Some(Subject::Object(kind, key)) = &problem.object else {
            continue;
        };

        let has_other_event = **kind == ServiceExport::RESOURCE
            && matches!(
                problem.reason,
                Reason::InvalidExport | Reason::UnknownService
            );
        // The name of a route that another cluster shares has spaces.
        let is_local = !key.name.contains(' ');
        if is_local && !has_other_event {
            outcomes
                .entry((kind, key.clone()))
                .or_default()
                .problems
                .push(problem.clone());
        }
    }

    for (key @ (kind, _), generation) in checked {
        if kind.is_of_isthmus() || outcomes.contains_key(key) {
            outcomes.entry(key.clone()).or_default().generation = Some(generation.clone());
        }
    }

    outcomes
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
                    conditions::split(&resource.status)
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
        let is_new =
            |(key, problems): &(&ResourceKey, &Outcome)| self.reported.get(*key) != Some(problems);

        let changed = problems.iter().filter(is_new).map(|(key, _)| key);
        let corrected = self
            .reported
            .keys()
            .filter(|key| !problems.contains_key(*key));
        let due: Vec<ResourceKey> = changed.chain(corrected).cloned().collect();
        let mut result = Ok(());

        for key in due {
            let outcome = problems.get(&key).cloned().unwrap_or_default();
            match self.report(&key, &outcome).await {
                Ok(()) if outcome == Outcome::default() => drop(self.reported.remove(&key)),
                Ok(()) => drop(self.reported.insert(key, outcome)),
                Err(message) => {
                    result = result
                        .and_then(|()| Err(format!("{} {}: {message}", key.0.title(), key.1)));
                }
            }
        }

        result
    }

    async fn report(&mut self, key: &ResourceKey, outcome: &Outcome) -> Result<(), String> {
        let problems = &outcome.problems;
        let (kind, name) = key;
        let Some((version, response)) = self
            .get(kind, &|version| kind.object_path(version, name))
            .await?
        else {
            return Ok(());
        };

        let current: Current = response.object().map_err(|error| error.to_string())?;
        let wanted = match &outcome.generation {
            // The resource was replaced, and the check of the new one follows.
            Some(checked) if checked.uid != current.metadata.uid => return Ok(()),
            _ if kind.is_of_istio() => conditions::of_istio(problems, current.metadata.generation),
            Some(checked) => conditions::of_isthmus(problems, checked.generation),
            None => Vec::new(),
        };
        if !wanted.is_empty() {
            self.write_status(&kind.object_path(version, name), &current, wanted)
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
            .filter(|earlier| earlier.uid().is_none_or(|uid| Some(uid) == outcome.uid()))
            .map(|earlier| earlier.problems.as_slice())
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
                    problem.cause(),
                )
                .await;
        }

        Ok(())
    }

    async fn write_status(
        &self,
        path: &str,
        current: &Current,
        wanted: Vec<Value>,
    ) -> Result<(), String> {
        let (own, mut next) = conditions::split(&current.status);
        let now = Time(k8s_openapi::jiff::Timestamp::now());
        let wanted = with_times(wanted.into(), &own.clone().into(), &now);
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

#[cfg(test)]
mod tests;
