//! Deletion of managed objects that are no longer desired.
//!
//! Nothing is deleted in a terminating namespace, because Kubernetes does that. While the API
//! server does not serve ServiceImports, the objects that they own are left to its garbage
//! collector: a CRD that cannot be read for a moment must not remove every cluster IP.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::{Namespace, SharedMap};

use crate::action::{Action, Object};
use crate::desired::DesiredObjects;
use crate::observed::{ObservedObject, ObservedObjects};

pub(super) fn actions(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    let active = |namespace: &Namespace| observed.namespaces.contains(namespace);

    if observed.capabilities.imports.is_some() {
        let imports =
            obsolete(&observed.imports, &desired.imports).filter(|(id, _)| active(&id.namespace));
        actions.extend(imports.map(|(id, import)| delete(Object::Import(id.clone()), import)));
        let slices =
            obsolete(&observed.slices, &desired.slices).filter(|(name, _)| active(&name.namespace));
        actions.extend(slices.map(|(name, slice)| delete(Object::Slice(name.clone()), slice)));

        let derived = obsolete(&observed.derived, &desired.derived)
            .filter(|(name, _)| active(&name.namespace));
        actions
            .extend(derived.map(|(name, service)| delete(Object::Derived(name.clone()), service)));
    }

    if observed.capabilities.properties {
        let properties = obsolete(&observed.properties, &desired.properties);
        actions.extend(
            properties.map(|(name, property)| delete(Object::Property(name.clone()), property)),
        );
    }
}

fn obsolete<'a, K: Ord, T, D>(
    observed: &'a SharedMap<K, Arc<ObservedObject<T>>>,
    desired: &'a BTreeMap<K, D>,
) -> impl Iterator<Item = (&'a K, &'a Arc<ObservedObject<T>>)> {
    observed
        .iter()
        .filter(|(key, object)| object.managed && !object.deleting && !desired.contains_key(*key))
}

fn delete<T>(object: Object, existing: &ObservedObject<T>) -> Action {
    Action::Delete {
        object,
        uid: existing.uid.clone(),
    }
}
