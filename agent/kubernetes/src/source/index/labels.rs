//! Follows what `isthmus.dev/export` and `isthmus.dev/cluster-local` mean for each Service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_mcs::labeled::LabeledService;
use agent_objects::service_labels::LabelInventory;
use agent_objects::source_state::Problem;
use agent_objects::{Finding, Kind, LocalObjects, ObjectKey};
use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::Service;

use super::{Index, Touched};

#[derive(Debug, Default)]
pub(in crate::source) struct LabelIndex {
    pub(in crate::source) inventory: LabelInventory,
    /// Only the Services that have findings.
    findings: BTreeMap<ServiceId, Vec<Finding>>,
    /// The Services whose endpoints have changed since the last [`Index::update_labels`].
    changed_endpoints: BTreeSet<ServiceId>,
}

impl LabelIndex {
    pub(super) fn from_snapshot(objects: &LocalObjects) -> Self {
        Self {
            inventory: LabelInventory::restore(objects),
            ..Self::default()
        }
    }

    pub(super) fn endpoints_changed(&mut self, id: &ServiceId) {
        self.changed_endpoints.insert(id.clone());
    }

    /// The labels that have no effect.
    pub(in crate::source) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (name, labels) in self.inventory.namespaces() {
            let key = ObjectKey {
                namespace: "".into(),
                name: name.as_str().into(),
            };
            for finding in self.inventory.settings.namespace_findings(name, *labels) {
                problems.push(Problem::ignored_metadata(
                    &Namespace::RESOURCE,
                    key.clone(),
                    finding,
                ));
            }
        }

        for (id, findings) in &self.findings {
            for finding in findings {
                problems.push(Problem::ignored_metadata(
                    &Service::RESOURCE,
                    id.into(),
                    finding.clone(),
                ));
            }
        }

        problems
    }

    /// Returns whether the findings have changed.
    fn set_findings(&mut self, id: &ServiceId, findings: Vec<Finding>) -> bool {
        let has_changed = self.findings.remove(id).unwrap_or_default() != findings;
        if !findings.is_empty() {
            self.findings.insert(id.clone(), findings);
        }
        has_changed
    }
}

impl Index {
    /// Decides again for the Services that a change concerns. The caller waits until the signs of
    /// state are listed, because a database would inherit the labels before that.
    pub(in crate::source) fn update_labels(&mut self) -> Touched {
        let mut touched = Touched::default();
        let mut changed = self.labels.inventory.update();
        changed.append(&mut self.labels.changed_endpoints);

        for id in changed {
            let inventory = &self.labels.inventory;
            let decision = inventory.decide(&id);
            let labeled = inventory
                .service(&id)
                .and_then(|it| LabeledService::new(it, &decision, self.local.has_ready_pod(&id)))
                .map(|labeled| LabeledService {
                    export_annotations: inventory.export_annotations(&id),
                    ..labeled
                });

            self.mesh
                .set_failover_label(&id, decision.failover == Some(Ok(())));
            touched.observed |= self.observed.labeled.set(&id, labeled.map(Arc::new));
            touched.problems |= self.labels.set_findings(&id, decision.findings);
        }

        touched
    }

    /// Copies the history to the objects that the snapshot stores. A deleted export leaves these
    /// objects in the same publication in which its annotations enter the history.
    pub(in crate::source) fn store_label_history(&mut self) -> Touched {
        let history = self.labels.inventory.history();
        let stored = &mut self.local.tables().service_history;

        let has_changed = stored != history;
        if has_changed {
            stored.clone_from(history);
        }
        Touched::local(has_changed)
    }
}
