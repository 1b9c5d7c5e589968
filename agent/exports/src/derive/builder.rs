//! [`derive_local_view`](super::derive_local_view) with a cache: an export is derived again only if
//! one of its objects changed, which is found by comparing pointers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_objects::service_labels::Labels;
use agent_objects::{DEFAULT_NAMESPACE, LocalObjects, ObjectKey, ServiceExport, Slices};
use federation_model::{Export, ExportKind, ExportScope, FederationView, ServiceId, UnixMillis};
use k8s_openapi::api::core::v1::Service;

use super::pod_counts::PodCounter;
use super::pod_exports::PodExports;
use super::saved::{EndpointHistory, LastValid, SavedSettings};
use super::{ClusterFacts, DerivedExport, DrainedZones, derive_export};
use crate::local::{FailingEndpoints, InvalidExport, LocalExport, LocalView};

/// Builds successive views. Unchanged exports keep their pointer. Exports also record when their
/// endpoints failed and recovered.
#[derive(Debug)]
pub struct LocalViewBuilder {
    /// The zones whose endpoints count as not ready.
    pub drained: DrainedZones,
    /// These count as not ready too.
    pub failing: FailingEndpoints,
    /// Whether a cluster is in another network. Otherwise, pods need no exports of their own.
    pub has_other_networks: bool,
    facts: ClusterFacts,
    derived: BTreeMap<ServiceId, CachedExport>,
    settings: SavedSettings,
    has_new_settings: bool,
    next_change_at: Option<UnixMillis>,
    /// Only until the first view is built.
    published_scopes: BTreeMap<ServiceId, ExportScope>,
    /// The headless exports that an earlier run or the leading replica has published.
    published_headless: BTreeMap<ServiceId, Arc<Export>>,
}

#[derive(Debug)]
struct CachedExport {
    objects: ExportObjects,
    counter: PodCounter,
    result: Result<Arc<LocalExport>, InvalidExport>,
    /// The exports of its single pods.
    pods: PodExports,

    /// What is wrong with the present settings, if the last valid ones are used.
    error: Option<InvalidExport>,
    /// What an operator should know about the export.
    warning: Option<String>,
}

/// The objects that one export is derived from. They are held, so that no other object can get the
/// same address.
#[derive(Debug)]
pub(super) struct ExportObjects {
    pub(super) export: Arc<ServiceExport>,
    pub(super) namespace_exists: bool,
    pub(super) service: Option<Arc<Service>>,
    pub(super) slices: Option<Arc<Slices>>,
    pub(super) drained: DrainedZones,
    pub(super) failing: BTreeSet<IpAddr>,
    /// The published version of a headless export, whose slots take precedence.
    pub(super) published: Option<Arc<Export>>,
}

impl LocalViewBuilder {
    /// A builder with an empty cache.
    pub fn new(facts: ClusterFacts) -> Self {
        Self {
            drained: DrainedZones::default(),
            failing: FailingEndpoints::new(),
            has_other_networks: true,
            facts,
            derived: BTreeMap::new(),
            settings: SavedSettings::default(),
            has_new_settings: false,
            next_change_at: None,
            published_scopes: BTreeMap::new(),
            published_headless: BTreeMap::new(),
        }
    }

    /// Continues an earlier run, which has saved `settings` and published its exports to `view`.
    pub fn restore(&mut self, settings: SavedSettings, view: &FederationView) {
        self.failing = settings.failing();
        self.settings = settings;
        for (id, exporters) in view.exports.iter() {
            if let Some(own) = exporters.get(&self.facts.cluster) {
                self.published_scopes.insert(id.clone(), own.scope.clone());
                if own.kind == ExportKind::Headless {
                    self.published_headless.insert(id.clone(), Arc::clone(own));
                }
            }
        }
    }

    /// Takes the slots of pods from the exports that the leading replica has published, so that all
    /// gateways of the cluster agree. Returns whether the view must be built again.
    ///
    /// The leader must not call this: it would go back to the slots of its own earlier exports.
    pub fn follow_leader(&mut self, view: &FederationView) -> bool {
        let mut has_changed = false;
        let with_pods = self
            .derived
            .iter()
            .filter(|(_, it)| !it.pods.exports.is_empty());

        for (id, cached) in with_pods {
            let own = view
                .exports
                .get(id)
                .and_then(|it| it.get(&self.facts.cluster));
            if let Some(own) = own
                && cached.objects.published.as_ref() != Some(own)
            {
                self.published_headless.insert(id.clone(), Arc::clone(own));
                has_changed = true;
            }
        }

        has_changed
    }

    /// The settings to save, if they have changed since the last call.
    pub fn take_new_settings(&mut self) -> Option<SavedSettings> {
        std::mem::take(&mut self.has_new_settings).then(|| self.settings.clone())
    }

    /// When the last view changes without new objects, because a pod has not started in time.
    pub fn next_change_at(&self) -> Option<UnixMillis> {
        self.next_change_at
    }

    /// Derives the view from `objects`. `now` is the clusterset's time.
    pub fn build(&mut self, objects: &LocalObjects, now: UnixMillis) -> LocalView {
        let mut view = LocalView::default();

        let mut before = std::mem::take(&mut self.derived);
        let is_first = before.is_empty();
        for (id, export) in &objects.exports {
            let export_objects = ExportObjects::new(id, export, objects, self);
            let derived = match before.remove(id) {
                Some(derived) if derived.is_current(&export_objects, now) => derived,
                other => self.derive(id, export_objects, other, now),
            };

            match &derived.result {
                Ok(export) => drop(view.exports.insert(id.clone(), Arc::clone(export))),
                Err(reason) => drop(view.invalid.insert(id.clone(), reason.clone())),
            }

            let mut warnings = Vec::from_iter(derived.warning.as_deref());
            if self.has_other_networks {
                let pods = derived.pods.exports.iter();
                for pod in pods.filter(|pod| !objects.exports.contains_key(&pod.export.service)) {
                    view.exports
                        .insert(pod.export.service.clone(), Arc::clone(pod));
                }
                warnings.extend(derived.pods.warning.as_deref());
            }

            if let Some(error) = &derived.error {
                view.invalid.insert(id.clone(), error.clone());
            }

            if !warnings.is_empty() {
                view.warnings.insert(id.clone(), warnings.join("; "));
            }

            self.derived.insert(id.clone(), derived);
        }

        self.next_change_at = self
            .derived
            .values()
            .filter_map(|it| it.counter.next_change_at())
            .min();
        self.published_scopes.clear();
        self.published_headless.clear();
        if !before.is_empty() || is_first {
            self.forget_deleted();
        }

        view
    }

    fn forget_deleted(&mut self) {
        let exists = |key: &ObjectKey| {
            key.service_id()
                .is_some_and(|id| self.derived.contains_key(&id))
        };
        let count = self.settings.exports.len();
        self.settings.exports.retain(|key, _| exists(key));
        self.settings
            .histories
            .retain(|id, _| self.derived.contains_key(id));
        self.has_new_settings |= self.settings.exports.len() < count;
    }

    fn derive(
        &mut self,
        id: &ServiceId,
        objects: ExportObjects,
        before: Option<CachedExport>,
        now: UnixMillis,
    ) -> CachedExport {
        let history = self.settings.histories.get(id).cloned().unwrap_or_default();
        let (before, mut counter) = match before {
            Some(before) => (before.result.ok(), before.counter),
            None => (
                None,
                PodCounter::restore(history.starting.into_iter().collect()),
            ),
        };

        let key = ObjectKey::from(id);
        // The settings from before that label would let a later typing error in it start the export.
        let labels = objects.service.as_deref().map(Labels::of_service);
        if labels.is_some_and(Labels::is_regional) {
            self.has_new_settings |= self.settings.exports.remove(&key).is_some();
        }

        let last_valid = LastValid {
            options: self.settings.exports.get(&key),
            published_scope: self.published_scopes.get(id),
        };

        let previous = before.as_ref().map(|own| own.export.as_ref());
        let (mut result, pods, error, warning) = match derive_export(
            id,
            &objects,
            &self.facts,
            last_valid,
            &mut counter,
            previous,
            now,
        ) {
            Ok(DerivedExport {
                export,
                pods,
                options,
                error,
                warning,
            }) => {
                if self.settings.exports.get(&key) != Some(&options) {
                    self.settings.exports.insert(key, options);
                    self.has_new_settings = true;
                }
                (Ok(export), pods, error, warning)
            }
            Err(reason) => (Err(reason), PodExports::default(), None, None),
        };

        match &mut result {
            Ok(LocalExport { export, .. }) => {
                Arc::make_mut(export).recovery = match &before {
                    Some(before) => before.export.recovery_of(export, now),
                    None => history.recovery.observe_endpoints(0, export.ready(), now),
                };
            }
            // An invalid export counts no pods, so their deadlines would never end.
            Err(_) => counter = PodCounter::default(),
        }

        let history = EndpointHistory {
            starting: counter.starting.clone().into_iter().collect(),
            failing: objects.failing.clone(),
            recovery: result
                .as_ref()
                .map(|own| own.export.recovery)
                .unwrap_or_default(),
        };
        self.save_history(id, history);

        // An irrelevant change of an object keeps the old pointer.
        let result = result.map(|new| {
            before
                .filter(|old| **old == new)
                .unwrap_or_else(|| new.into())
        });
        CachedExport {
            objects,
            counter,
            result,
            pods,
            error,
            warning,
        }
    }

    fn save_history(&mut self, id: &ServiceId, history: EndpointHistory) {
        let saved = self.settings.histories.remove(id).unwrap_or_default();
        self.has_new_settings |= saved != history;

        if history != EndpointHistory::default() {
            self.settings.histories.insert(id.clone(), history);
        }
    }
}

impl CachedExport {
    fn is_current(&self, objects: &ExportObjects, now: UnixMillis) -> bool {
        self.objects.same_pointers(objects)
            && objects.published.is_none()
            && self.counter.next_change_at().is_none_or(|at| now < at)
    }
}

impl ExportObjects {
    fn new(
        id: &ServiceId,
        export: &Arc<ServiceExport>,
        objects: &LocalObjects,
        builder: &LocalViewBuilder,
    ) -> Self {
        Self {
            export: Arc::clone(export),
            namespace_exists: id.namespace.as_str() == DEFAULT_NAMESPACE
                || objects.namespaces.contains(&id.namespace),
            service: objects.services.get(id).cloned(),
            slices: objects.slices.get(id).cloned(),
            drained: builder.drained.clone(),
            failing: builder.failing.get(id).cloned().unwrap_or_default(),
            published: builder.published_headless.get(id).cloned(),
        }
    }

    fn same_pointers(&self, other: &Self) -> bool {
        let Self {
            export,
            namespace_exists,
            service,
            slices,
            drained,
            failing,
            published: _,
        } = self;

        Arc::ptr_eq(export, &other.export)
            && *namespace_exists == other.namespace_exists
            && same_pointer(service.as_ref(), other.service.as_ref())
            && same_pointer(slices.as_ref(), other.slices.as_ref())
            && *drained == other.drained
            && *failing == other.failing
    }
}

fn same_pointer<T>(a: Option<&Arc<T>>, b: Option<&Arc<T>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => Arc::ptr_eq(a, b),
        (None, None) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
