//! All objects of a cluster that decide what the labels mean. The agent, its webhook,
//! `isthmus analyze` and `isthmus upgrade` fill one and ask it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::{Namespace, ServiceId, SharedMap};
use k8s_openapi::api::core::v1::Service;

use super::evidence::Evidence;
use super::{Decision, Effect, ExportByLabel, LabelSettings, Labels, Obstacle};
use super::{ServiceHistory, Sign};
use crate::{LocalObjects, ObjectKey, Resource, ServiceExport, names};

type EvidenceTable = SharedMap<(ObjectKey, &'static Resource), Arc<Evidence>>;

/// Clones share their entries. After changes, call [`update`](Self::update) before asking.
#[derive(Debug, Clone, Default)]
pub struct LabelInventory {
    pub settings: LabelSettings,
    /// Only the namespaces that have one of the labels.
    namespaces: SharedMap<Namespace, Labels>,
    services: SharedMap<ServiceId, Arc<Service>>,
    exports: SharedMap<ServiceId, KnownExport>,
    /// The evidence of signs. It is apart from the many stateless pods, which few Services need.
    signs: EvidenceTable,
    stateless_pods: EvidenceTable,
    /// Whether a kind of evidence cannot be read.
    lacks_evidence: bool,
    history: ServiceHistory,
    /// The Services whose decision may have changed since the last update.
    changed: BTreeSet<ServiceId>,
}

/// A ServiceExport that exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownExport {
    pub export: Arc<ServiceExport>,
    /// Whether the agent has created it for a label, and would delete it.
    pub is_generated: bool,
}

impl LabelInventory {
    /// Continues an earlier run of the agent. The exports of that run show which ones were deleted
    /// meanwhile.
    pub fn restore(snapshot: &LocalObjects) -> Self {
        let mut inventory = Self {
            history: snapshot.service_history.clone(),
            ..Self::default()
        };

        for (id, export) in &snapshot.exports {
            let known = KnownExport {
                export: Arc::clone(export),
                is_generated: false,
            };
            inventory.set_export(id, Some(known));
        }
        inventory
    }

    /// Returns whether the labels have changed.
    pub fn set_namespace(&mut self, name: &Namespace, labels: Labels) -> bool {
        let labels = Some(labels).filter(|it| *it != Labels::default());
        let has_changed = self.namespaces.set(name, labels);
        if has_changed {
            let services: Vec<ServiceId> = self.services_in(name.as_str()).cloned().collect();
            self.changed.extend(services);
        }
        has_changed
    }

    pub fn set_service(&mut self, id: &ServiceId, service: Option<Arc<Service>>) {
        if self.services.set(id, service) {
            self.changed.insert(id.clone());
        }
    }

    /// Remembers the annotations of a deleted export.
    pub fn set_export(&mut self, id: &ServiceId, export: Option<KnownExport>) {
        if export.is_some() {
            self.history.set_export_annotations(id, BTreeMap::new());
        } else if let Some(deleted) = self.exports.get(id) {
            let annotations = surviving_annotations(&deleted.export);
            self.history.set_export_annotations(id, annotations);
        }

        if self.exports.set(id, export) {
            self.changed.insert(id.clone());
        }
    }

    pub fn set_evidence(
        &mut self,
        kind: &'static Resource,
        key: &ObjectKey,
        new: Option<Evidence>,
    ) {
        let entry = (key.clone(), kind);
        let new = new.map(Arc::new);
        let old = self.signs.get(&entry);
        let old = old.or_else(|| self.stateless_pods.get(&entry)).cloned();
        if old == new {
            return;
        }

        for evidence in old.iter().chain(&new) {
            let concerned = self.concerned_services(&key.namespace, evidence);
            self.changed.extend(concerned);
        }

        let with_sign = new.clone().filter(|it| it.sign().is_some());
        self.signs.set(&entry, with_sign);
        let without_sign = new.filter(|it| it.sign().is_none());
        self.stateless_pods.set(&entry, without_sign);
    }

    /// While a kind of evidence cannot be read, no Service begins to inherit a label.
    pub fn set_lacks_evidence(&mut self, lacks_evidence: bool) {
        if self.lacks_evidence != lacks_evidence {
            self.lacks_evidence = lacks_evidence;
            self.changed.extend(self.services.keys().cloned());
        }
    }

    /// Records a sign that a running agent remembers.
    pub fn set_earlier_sign(&mut self, id: &ServiceId, sign: Sign) {
        self.history.set_sign(id, Some(sign));
        self.changed.insert(id.clone());
    }

    /// Updates the history, and returns the Services whose decision may have changed.
    pub fn update(&mut self) -> BTreeSet<ServiceId> {
        let changed = std::mem::take(&mut self.changed);
        let mut has_deleted_service = false;

        for id in &changed {
            let Some(service) = self.services.get(id) else {
                has_deleted_service = true;
                continue;
            };

            if let Some(sign) = self.current_sign(id, service) {
                self.history.set_sign(id, Some(sign));
            } else if self.history.sign(id).is_some() && self.is_proven_stateless(id, service) {
                self.history.set_sign(id, None);
            }
        }

        if has_deleted_service {
            self.history.trim(|id| self.services.contains_key(id));
        }
        changed
    }

    /// What the labels do to a Service; `None` if it does not exist.
    pub fn effect(&self, id: &ServiceId) -> Option<Effect> {
        let service = self.services.get(id)?;
        let inherited = self.namespace_labels(&id.namespace);
        let obstacle = self.inheritance_obstacle(id, service);
        Some(self.settings.effect(id, service, inherited, obstacle))
    }

    /// What the agent does for a Service.
    pub fn decide(&self, id: &ServiceId) -> Decision {
        match (self.effect(id), self.services.get(id)) {
            (Some(effect), Some(service)) => Decision::new(effect, Labels::of_service(service)),
            _ => Decision::default(),
        }
    }

    /// The annotations of the next generated export: those of the last export of its name. So
    /// neither a deletion nor a replaced Service widens a scope, or ends `Manual`.
    pub fn export_annotations(&self, id: &ServiceId) -> BTreeMap<String, String> {
        self.history.export_annotations(id)
    }

    /// Whether a label would export a Service of this name, also if it does not exist yet.
    pub fn may_generate_export(&self, id: &ServiceId) -> bool {
        let own = self.services.get(id).map(|it| Labels::of_service(it));
        let is_labeled = self.namespace_labels(&id.namespace).asks_for_export()
            || own.is_some_and(Labels::asks_for_export);
        is_labeled && self.starts_exports()
    }

    /// Whether labels start and end exports in this cluster.
    pub fn starts_exports(&self) -> bool {
        self.settings.export_by_label != ExportByLabel::Off
    }

    /// The Services whose sign is only in the history.
    pub fn earlier_signs(&self) -> Vec<(ServiceId, Sign)> {
        let mut signs = Vec::new();
        for (id, service) in &self.services {
            if let Some(Obstacle::HadSign(sign)) = self.inheritance_obstacle(id, service) {
                signs.push((id.clone(), sign));
            }
        }
        signs
    }

    /// What the agent must store.
    pub fn history(&self) -> &ServiceHistory {
        &self.history
    }

    pub fn service(&self, id: &ServiceId) -> Option<&Service> {
        self.services.get(id).map(AsRef::as_ref)
    }

    pub fn service_ids(&self) -> impl Iterator<Item = &ServiceId> {
        self.services.keys()
    }

    pub fn services_in(&self, namespace: &str) -> impl Iterator<Item = &ServiceId> {
        let services = self
            .services
            .group(move |id| id.namespace.as_str().cmp(namespace));
        services.map(|(id, _)| id)
    }

    pub fn export(&self, id: &ServiceId) -> Option<&KnownExport> {
        self.exports.get(id)
    }

    /// The namespaces that have one of the labels.
    pub fn namespaces(&self) -> impl Iterator<Item = (&Namespace, &Labels)> {
        self.namespaces.iter()
    }

    /// The objects of a kind that show a sign.
    pub fn objects_with_sign(&self, kind: &Resource) -> impl Iterator<Item = &ObjectKey> {
        let entries = self.signs.keys().filter(move |(_, own)| *own == kind);
        entries.map(|(key, _)| key)
    }

    fn namespace_labels(&self, name: &Namespace) -> Labels {
        self.namespaces.get(name).copied().unwrap_or_default()
    }

    fn inheritance_obstacle(&self, id: &ServiceId, service: &Service) -> Option<Obstacle> {
        let Some(last) = self.history.sign(id) else {
            return self.lacks_evidence.then_some(Obstacle::UnknownSigns);
        };

        Some(match self.current_sign(id, service) {
            Some(sign) => Obstacle::HasSign(sign),
            None => Obstacle::HadSign(last),
        })
    }

    fn current_sign(&self, id: &ServiceId, service: &Service) -> Option<Sign> {
        if let Some(sign) = Sign::of_service(service) {
            return Some(sign);
        }

        let mut workloads = in_namespace(&self.signs, id.namespace.as_str());
        if let Some(evidence) = workloads.find(|it| selects(service, it)) {
            return evidence.sign();
        }

        in_namespace(&self.signs, "").find_map(|evidence| match evidence {
            Evidence::Registration { services, sign } if services.contains(id) => Some(*sign),
            _ => None,
        })
    }

    /// Only a ready pod shows that the Service now leads to something else. The absence of pods
    /// does not: a database has none while it restarts.
    fn is_proven_stateless(&self, id: &ServiceId, service: &Service) -> bool {
        let mut pods = in_namespace(&self.stateless_pods, id.namespace.as_str());
        !self.lacks_evidence && pods.any(|pod| selects(service, pod))
    }

    fn concerned_services(&self, namespace: &str, evidence: &Evidence) -> Vec<ServiceId> {
        let is_selected =
            |id: &&ServiceId| self.service(id).is_some_and(|it| selects(it, evidence));

        match evidence {
            Evidence::StatefulPods { .. } => {
                let services = self.services_in(namespace);
                services.filter(is_selected).cloned().collect()
            }
            Evidence::ReadyStatelessPod { .. } => {
                let services = self.history.with_sign(namespace);
                services.filter(is_selected).cloned().collect()
            }
            Evidence::Registration { services, .. } => services.iter().cloned().collect(),
        }
    }
}

/// Objects without a namespace are in the namespace `""`.
fn in_namespace<'a>(
    table: &'a EvidenceTable,
    namespace: &'a str,
) -> impl Iterator<Item = &'a Evidence> {
    let entries = table.group(move |(key, _)| (*key.namespace).cmp(namespace));
    entries.map(|(_, evidence)| evidence.as_ref())
}

fn selects(service: &Service, evidence: &Evidence) -> bool {
    let selector = service.spec.as_ref().and_then(|it| it.selector.as_ref());
    selector.is_some_and(|it| evidence.is_selected_by(it))
}

/// A setting that was a label made the export invalid. As an empty annotation, it still does.
fn surviving_annotations(export: &ServiceExport) -> BTreeMap<String, String> {
    let mut annotations = export.annotations.clone();
    for label in &export.own_labels {
        if names::is_for_export(label) {
            annotations.entry(label.clone()).or_default();
        }
    }
    annotations
}
