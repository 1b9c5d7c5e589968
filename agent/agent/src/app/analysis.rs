//! Checks the mesh resources of the cluster, and reports validation errors in logs, metrics and
//! `/status`.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use agent_objects::source_state::{Reason, Subject};
use agent_objects::{LocalObjects, ObjectKey, TABLE_KINDS};
use agent_translate::MeshSettings;
use agent_translate::analysis::{Analyzer, Inventory};
use agent_xds::rejection::{ByResource, RejectedResources};
use federation_kit::drain::DrainWatcher;
use tokio::sync::watch;

use super::mesh::Translations;
use crate::metrics::Metrics;
use crate::source::{Problem, Severity, SourceState};

/// Pause before each check. In a large cluster, endpoints change all the time.
const PAUSE: Duration = Duration::from_secs(1);

/// The task, not started yet.
#[derive(Debug)]
pub(super) struct AnalysisTask {
    pub(super) settings: MeshSettings,
    pub(super) source: watch::Receiver<Arc<SourceState>>,
    pub(super) translations: Translations,
    pub(super) rejected: RejectedResources,
    /// Files declare no pods.
    pub(super) knows_pods: bool,
    pub(super) metrics: Metrics,
    pub(super) problems: watch::Sender<Arc<Vec<Problem>>>,
}

impl AnalysisTask {
    /// Checks after each change until the drain.
    pub(super) async fn run(mut self, drain: DrainWatcher) {
        let mut checks = Analyzer::new(self.settings.clone());
        let mut in_resources = Vec::new();
        let mut reported = None;

        loop {
            let source = Arc::clone(&self.source.borrow_and_update());
            let translation = self.translations.borrow_and_update().clone();
            let rejected = self.rejected.all();

            if let Some(translation) = translation {
                let of_envoys = rejection_problems(&rejected, &source.objects);
                let in_gateways = translation.ingresses.problems.clone();

                // On a thread of its own, so that no update of endpoints waits.
                let checking = tokio::task::spawn_blocking(move || {
                    let inventory = Inventory::new(&translation);
                    let inventory = if self.knows_pods {
                        inventory
                    } else {
                        inventory.without_pods()
                    };
                    let findings = checks.update(&source.objects, inventory);
                    (checks, findings)
                });

                let Ok((again, findings)) = checking.await else {
                    return;
                };

                checks = again;
                in_resources = findings.unwrap_or(in_resources);

                let findings = in_resources.iter().cloned().chain(in_gateways);

                let all: Vec<Problem> = findings.chain(of_envoys).collect();
                if reported.as_ref() != Some(&all) {
                    self.report(all.clone());
                    reported = Some(all);
                }
            }

            tokio::select! {
                Ok(()) = self.source.changed() => {}
                Ok(()) = self.translations.changed() => {}
                () = self.rejected.changed_from(&rejected) => {}
                () = drain.wait() => return,
            }

            // First, the Envoys get the change.
            tokio::select! {
                () = tokio::time::sleep(PAUSE) => {}
                () = drain.wait() => return,
            }
        }
    }

    fn report(&self, mut problems: Vec<Problem>) {
        self.metrics.routes_checked(&problems);
        problems.sort_by_key(|problem| problem.severity == Severity::Warning);

        let last = self.problems.send_replace(Arc::new(problems.clone()));
        for problem in Problem::added(&problems, &last) {
            match problem.severity {
                Severity::Error => {
                    tracing::error!(%problem, "requests fail because of a mesh resource")
                }
                Severity::Warning => {
                    tracing::warn!(%problem, "validation error in a mesh resource")
                }
            }
        }
    }
}

/// A problem for each rejected resource that still exists.
fn rejection_problems(rejected: &ByResource, objects: &LocalObjects) -> Vec<Problem> {
    let mut problems = Vec::new();

    // Istio and the Gateway API both have the kind `Gateway`.
    for table in TABLE_KINDS {
        let kind = &table.kind.resource;
        let keys = LazyCell::new(|| (table.keys)(objects));

        for (resource, message) in rejected {
            let Some((_, key)) = resource
                .split_once(' ')
                .filter(|(name, _)| *name == kind.kind)
            else {
                continue;
            };

            let key = ObjectKey::from(key.to_owned());
            if keys.contains(&key) {
                let subject = Subject::Object(kind, key);
                problems.push(Problem::of_object(
                    Severity::Error,
                    Reason::RejectedByProxy,
                    subject,
                    message,
                ));
            }
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use agent_objects::{Document, Kind, VirtualService};
    use agent_translate::testing::{clusterset, translate};
    use federation_kit::drain;
    use prometheus_client::registry::Registry;
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn errors_are_reported_until_the_resource_is_correct() {
        let object = json!({
            "metadata": { "name": "web", "namespace": "shop" },
            "spec": { "hosts": ["web"], "http": [{ "route": [{ "destination": { "host": "web" } }] }] },
        });

        let document = Document::from_value(&object).unwrap();
        let service = Arc::new(VirtualService::decode(&document).unwrap());
        let virtual_services = [(document.key().clone(), service)].into();
        let objects = LocalObjects {
            virtual_services,
            ..LocalObjects::default()
        };
        let translation = translate(&objects, Default::default(), clusterset());
        let (_translations, translations) = watch::channel(Some(translation.into()));

        let (source, source_seen) = watch::channel(Arc::new(SourceState {
            objects,
            loaded: true,
            ..SourceState::default()
        }));

        let (problems, mut problems_seen) = watch::channel(Arc::default());
        let metrics = Metrics::register(&mut Registry::default());
        let settings = MeshSettings::default();
        let (trigger, watcher) = drain::channel();
        let rejected = RejectedResources::default();
        let envoy = rejected.reporter();

        let task = tokio::spawn(
            AnalysisTask {
                settings,
                source: source_seen,
                translations,
                rejected,
                knows_pods: true,
                metrics,
                problems,
            }
            .run(watcher),
        );

        let found = problems_seen
            .wait_for(|found| !found.is_empty())
            .await
            .unwrap()
            .clone();

        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let expected = "VirtualService shop/web: spec.http[0].route[0].destination.host: there is no known Service";
        assert!(
            found.len() == 1 && found.iter().all(|problem| problem.starts_with(expected)),
            "{found:?}"
        );

        envoy.set(
            ["shop/web", "shop/deleted"]
                .map(|key| (format!("VirtualService {key}"), "is left out".to_owned())),
        );

        let found = problems_seen
            .wait_for(|found| found.len() > 1)
            .await
            .unwrap()
            .clone();

        assert_eq!(
            Vec::from_iter(found.iter().skip(1).map(ToString::to_string)),
            ["VirtualService shop/web: is left out"]
        );

        source.send_replace(Arc::new(SourceState {
            loaded: true,
            ..SourceState::default()
        }));

        problems_seen
            .wait_for(|found| found.is_empty())
            .await
            .unwrap();
        drop(trigger);
        task.await.unwrap();
    }
}
