//! Follows what `isthmus.dev/export` and `isthmus.dev/cluster-local` mean for each Service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_mcs::labeled::LabeledService;
use agent_objects::service_labels::{Decision, ExportByLabel, LabelSettings, Labels};
use agent_objects::source_state::Problem;
use agent_objects::{Finding, Kind, ObjectKey};
use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::Service;

use super::{Index, Touched};

#[derive(Debug, Default)]
pub(in crate::source) struct LabelIndex {
    pub(in crate::source) settings: LabelSettings,
    /// Only the namespaces that have one of the labels.
    namespaces: BTreeMap<Namespace, Labels>,
    /// Only the Services that have findings.
    findings: BTreeMap<ServiceId, Vec<Finding>>,
    /// The Services that have changed since the last [`Index::update_labels`].
    changed: BTreeSet<ServiceId>,
}

impl LabelIndex {
    pub(in crate::source) fn service_changed(&mut self, id: &ServiceId) {
        self.changed.insert(id.clone());
    }

    pub(in crate::source) fn starts_exports(&self) -> bool {
        self.settings.export_by_label != ExportByLabel::Off
    }

    /// The labels that have no effect.
    pub(in crate::source) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (name, labels) in &self.namespaces {
            let key = ObjectKey {
                namespace: "".into(),
                name: name.as_str().into(),
            };
            for finding in self.settings.namespace_findings(name, *labels) {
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
    pub(in crate::source) fn set_namespace_labels(
        &mut self,
        name: &Namespace,
        labels: Labels,
    ) -> Touched {
        let namespaces = &mut self.labels.namespaces;
        let before = if labels == Labels::default() {
            namespaces.remove(name)
        } else {
            namespaces.insert(name.clone(), labels)
        };
        if before.unwrap_or_default() == labels {
            return Touched::default();
        }

        let services = self.local.service_ids().filter(|id| id.namespace == *name);
        self.labels.changed.extend(services.cloned());
        Touched::problems(true)
    }

    /// Decides again for the Services that have changed, or whose endpoints or namespace have.
    pub(in crate::source) fn update_labels(&mut self) -> Touched {
        let mut touched = Touched::default();

        for id in std::mem::take(&mut self.labels.changed) {
            let mut decision = Decision::default();
            let mut labeled = None;
            if let Some(service) = self.local.service(&id) {
                let inherited = self.labels.namespaces.get(&id.namespace).copied();
                let settings = &self.labels.settings;
                decision = settings.decide(&id, service, inherited.unwrap_or_default());
                labeled = LabeledService::new(service, &decision, self.local.has_ready_pod(&id));
            }

            self.mesh
                .set_failover_label(&id, decision.failover == Some(Ok(())));
            touched.observed |= self.observed.labeled.set(&id, labeled.map(Arc::new));
            touched.problems |= self.labels.set_findings(&id, decision.findings);
        }

        touched
    }
}
