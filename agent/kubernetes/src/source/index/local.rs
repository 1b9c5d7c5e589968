//! The objects of the plan. All Services and EndpointSlices are kept in a compact form, exported
//! ones also in full.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, ServiceExport, Slices};
use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::Service;

use crate::source::kinds::LeanSlice;

/// The slices of one service, by name.
type LeanSlices = BTreeMap<Arc<str>, LeanSlice>;

/// Invariant: `objects` has a Service and its slices if, and only if, it has a ServiceExport of the
/// same name. Methods that change the index return whether `objects` changed.
#[derive(Debug, Default)]
pub(in crate::source) struct LocalIndex {
    services: HashMap<ServiceId, Arc<Service>>,
    slices: HashMap<ServiceId, LeanSlices>,
    /// The service of each slice: a deletion does not include the label, and the label may change.
    slice_services: HashMap<ObjectKey, ServiceId>,
    objects: LocalObjects,
}

impl LocalIndex {
    /// The index of a snapshot. The first list of a kind replaces its objects.
    pub(super) fn from_snapshot(objects: &LocalObjects) -> Self {
        let mut index = Self {
            objects: objects.clone(),
            ..Self::default()
        };

        index.services = objects
            .services
            .iter()
            .map(|(id, service)| (id.clone(), Arc::clone(service)))
            .collect();

        for (service, slices) in &objects.slices {
            for (name, slice) in slices.iter() {
                let name: Arc<str> = name.as_str().into();
                let key = ObjectKey {
                    namespace: service.namespace.as_str().into(),
                    name: Arc::clone(&name),
                };
                index.slice_services.insert(key, service.clone());

                index
                    .slices
                    .entry(service.clone())
                    .or_default()
                    .insert(name, LeanSlice::from_slice(slice));
            }
        }

        index
    }

    /// The objects to publish. Unchanged objects are shared with earlier versions.
    pub(in crate::source) fn objects(&self) -> &LocalObjects {
        &self.objects
    }

    /// For namespaces and kinds with a table of their own; the other fields have methods here.
    pub(in crate::source) fn tables(&mut self) -> &mut LocalObjects {
        &mut self.objects
    }

    pub(in crate::source) fn set_export(
        &mut self,
        id: ServiceId,
        export: Arc<ServiceExport>,
    ) -> bool {
        let is_new = !self.objects.exports.contains_key(&id);
        if is_new {
            if let Some(service) = self.services.get(&id) {
                self.objects
                    .services
                    .insert(id.clone(), Arc::clone(service));
            }

            if let Some(slices) = self.slices.get(&id) {
                self.objects
                    .slices
                    .insert(id.clone(), Arc::new(to_slices(&id, slices)));
            }
        }

        self.objects.exports.set(&id, Some(export))
    }

    pub(in crate::source) fn remove_export(&mut self, id: &ServiceId) -> bool {
        self.objects.services.remove(id);
        self.objects.slices.remove(id);
        self.objects.exports.remove(id).is_some()
    }

    pub(in crate::source) fn set_service(&mut self, id: ServiceId, service: Arc<Service>) -> bool {
        let exported = self.objects.exports.contains_key(&id);
        if self.services.get(&id) == Some(&service) {
            return false;
        }

        self.services.insert(id.clone(), Arc::clone(&service));
        if exported {
            self.objects.services.insert(id, service);
        }

        exported
    }

    pub(in crate::source) fn remove_service(&mut self, id: &ServiceId) -> bool {
        self.services.remove(id);
        self.objects.services.remove(id).is_some()
    }

    pub(in crate::source) fn set_slice(
        &mut self,
        key: &ObjectKey,
        service: ServiceId,
        lean: LeanSlice,
    ) -> bool {
        let moved = match self.slice_services.get(key) {
            Some(before) if *before == service => false,
            _ => {
                let moved = self.remove_slice(key);
                self.slice_services.insert(key.clone(), service.clone());
                moved
            }
        };

        let slices = self.slices.entry(service.clone()).or_default();
        if slices.get(&key.name) == Some(&lean) {
            return moved;
        }

        let exported = self.objects.exports.contains_key(&service);
        if exported {
            let published = self
                .objects
                .slices
                .get_or_insert_with(&service, Arc::default);
            Arc::make_mut(published).insert(
                key.name.as_ref().to_owned(),
                Arc::new(lean.to_slice(Some(key))),
            );
        }

        slices.insert(Arc::clone(&key.name), lean);
        exported || moved
    }

    pub(in crate::source) fn remove_slice(&mut self, key: &ObjectKey) -> bool {
        let Some(service) = self.slice_services.remove(key) else {
            return false;
        };

        if let Some(slices) = self.slices.get_mut(&service) {
            slices.remove(&key.name);
            if slices.is_empty() {
                self.slices.remove(&service);
            }
        }

        let Some(published) = self.objects.slices.get_mut(&service) else {
            return false;
        };

        let slices = Arc::make_mut(published);
        let removed = slices.remove(key.name.as_ref()).is_some();
        if slices.is_empty() {
            self.objects.slices.remove(&service);
        }

        removed
    }

    /// A Service and its EndpointSlices, also if it is not exported.
    pub(super) fn service_with_slices(&self, id: &ServiceId) -> Option<(Arc<Service>, Slices)> {
        let service = self.services.get(id)?;
        let slices = self
            .slices
            .get(id)
            .map(|slices| to_slices(id, slices))
            .unwrap_or_default();
        Some((Arc::clone(service), slices))
    }

    /// An endpoint without the condition is ready (discovery/v1).
    pub(super) fn has_ready_pod(&self, id: &ServiceId) -> bool {
        let slices = self.slices.get(id).into_iter().flat_map(BTreeMap::values);
        slices
            .flat_map(|slice| &slice.endpoints)
            .any(|endpoint| endpoint.conditions.ready != Some(false))
    }

    pub(in crate::source) fn services(&self) -> usize {
        self.services.len()
    }

    /// The Service that a slice belongs to.
    pub(super) fn slice_service(&self, key: &ObjectKey) -> Option<&ServiceId> {
        self.slice_services.get(key)
    }

    pub(in crate::source) fn slices(&self) -> usize {
        self.slice_services.len()
    }

    pub(in crate::source) fn service_keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.services.keys().map(ObjectKey::from)
    }

    pub(in crate::source) fn slice_keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.slice_services.keys().cloned()
    }

    /// The namespaces of all Services and ServiceExports.
    pub(in crate::source) fn used_namespaces(&self) -> impl Iterator<Item = &Namespace> {
        self.services
            .keys()
            .chain(self.objects.exports.keys())
            .map(|id| &id.namespace)
    }
}

fn to_slices(id: &ServiceId, slices: &LeanSlices) -> Slices {
    let of = |(name, slice): (&Arc<str>, &LeanSlice)| {
        let key = ObjectKey {
            namespace: id.namespace.as_str().into(),
            name: Arc::clone(name),
        };
        (
            name.as_ref().to_owned(),
            Arc::new(slice.to_slice(Some(&key))),
        )
    };

    slices.iter().map(of).collect()
}
