//! Checks the resources of the cluster, and reports validation errors in logs, metrics and
//! `/status`.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use agent_exports::{LocalView, findings};
use agent_objects::source_state::{Generations, Reason, Subject};
use agent_objects::{LocalObjects, ObjectKey, TABLE_KINDS};
use agent_translate::analysis::clusterset::ClustersetCheck;

use agent_translate::MeshSettings;
use agent_translate::analysis::{Analyzer, Inventory, PodInventory};
use agent_xds::rejection::{ByResource, RejectedResources};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::FederationView;
use tokio::sync::watch;

use crate::mesh::Translations;
use crate::metrics::Metrics;
use crate::source::{Problem, Severity, SourceState};

/// Pause before each check. In a large cluster, endpoints change all the time.
const PAUSE: Duration = Duration::from_secs(1);

/// The task, not started yet.
#[derive(Debug)]
pub(crate) struct AnalysisTask {
    pub(crate) source: watch::Receiver<Arc<SourceState>>,
    pub(crate) local: watch::Receiver<Arc<LocalView>>,
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) mesh: MeshAnalysis,
    pub(crate) clusterset: ClustersetCheck,
    pub(crate) metrics: Metrics,
    pub(crate) problems: watch::Sender<Arc<Vec<Problem>>>,
    /// The versions of the resources that `problems` covers.
    pub(crate) checked: watch::Sender<Arc<Generations>>,
}

/// Checks routes and policies.
#[derive(Debug)]
pub(crate) struct MeshAnalysis {
    analyzer: Analyzer,
    pods: PodInventory,
    translations: Translations,
    rejected: RejectedResources,
    /// Files declare no pods.
    knows_pods: bool,
    /// The last findings of the analyzer.
    in_resources: Vec<Problem>,
    last_rejected: ByResource,
}

impl AnalysisTask {
    /// Checks after each change until the drain.
    pub(crate) async fn run(mut self, drain: DrainWatcher) {
        let mut reported = None;

        loop {
            // On a thread of its own, so that no update of endpoints waits.
            let checking = tokio::task::spawn_blocking(move || {
                let source = Arc::clone(&self.source.borrow_and_update());
                let problems = self.check(&source);
                (self, source, problems)
            });
            let Ok((task, source, problems)) = checking.await else {
                return;
            };
            self = task;

            if let Some(problems) = problems {
                if reported.as_ref() != Some(&problems) {
                    self.report(problems.clone());
                    reported = Some(problems);
                }
                send_if_changed(&self.checked, Arc::clone(&source.generations));
            }

            tokio::select! {
                Ok(()) = self.source.changed() => {}
                Ok(()) = self.local.changed() => {}
                Ok(()) = self.view.changed() => {}
                () = self.mesh.changed() => {}
                () = drain.wait() => return,
            }

            // First, the Envoys get the change.
            tokio::select! {
                () = tokio::time::sleep(PAUSE) => {}
                () = drain.wait() => return,
            }
        }
    }

    /// `None` until the first plan.
    fn check(&mut self, source: &SourceState) -> Option<Vec<Problem>> {
        let local = Arc::clone(&self.local.borrow_and_update());
        let view = Arc::clone(&self.view.borrow_and_update());
        let mut problems = self.mesh.check(&source.objects)?;
        problems.extend(findings::of_view(&local, &view));
        problems.extend(
            self.clusterset
                .update(&source.objects, &view)
                .iter()
                .cloned(),
        );
        Some(problems)
    }

    fn report(&self, mut problems: Vec<Problem>) {
        self.metrics.routes_checked(&problems);
        problems.sort_by_key(|problem| problem.severity == Severity::Warning);

        let last = self.problems.send_replace(Arc::new(problems.clone()));
        for problem in Problem::added(&problems, &last) {
            match problem.severity {
                Severity::Error => {
                    tracing::error!(%problem, "invalid resource")
                }
                Severity::Warning => {
                    tracing::warn!(%problem, "a resource does not apply as written")
                }
            }
        }
    }
}

impl MeshAnalysis {
    pub(crate) fn new(
        settings: MeshSettings,
        translations: Translations,
        rejected: RejectedResources,
        knows_pods: bool,
    ) -> Self {
        Self {
            analyzer: Analyzer::new(settings),
            pods: PodInventory::default(),
            translations,
            rejected,
            knows_pods,
            in_resources: Vec::new(),
            last_rejected: ByResource::default(),
        }
    }

    async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.translations.changed() => {}
            () = self.rejected.changed_from(&self.last_rejected) => {}
        }
    }

    /// `None` until the first translation.
    fn check(&mut self, objects: &LocalObjects) -> Option<Vec<Problem>> {
        self.last_rejected = self.rejected.all();
        let translation = self.translations.borrow_and_update().clone()?;

        let mut inventory = Inventory::with_cache(&translation, &mut self.pods);
        if !self.knows_pods {
            inventory = inventory.without_pods();
        }
        if let Some(findings) = self.analyzer.update(objects, inventory) {
            self.in_resources = findings;
        }

        let mut problems = self.in_resources.clone();
        problems.extend_from_slice(&translation.ingresses.problems);
        problems.extend(rejection_problems(&self.last_rejected, objects));
        Some(problems)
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
                source: source_seen,
                clusterset: ClustersetCheck::default(),
                local: watch::channel(Arc::default()).1,
                view: watch::channel(Arc::default()).1,
                mesh: MeshAnalysis::new(settings, translations, rejected, true),
                checked: watch::Sender::default(),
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
