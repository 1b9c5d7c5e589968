//! Compares desired and observed objects and returns the writes that are missing.
//!
//! Each action is valid by itself. If a round ends early or some writes fail, the next round
//! returns what is left. Actions are ordered by urgency: imports and their status, objects that
//! carry traffic, status of exports, deletions.

mod dependants;
mod exports;
mod imports;
mod labeled;
mod obsolete;

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::{ServiceId, SharedMap};

use super::action::{Action, Object, Owner, OwnerKind};
use super::desired::DesiredObjects;
use super::observed::{ObservedObject, ObservedObjects};

/// Returns all writes that are needed now.
///
/// Nothing is created or deleted before `observed` is complete, since an object may exist that was
/// not listed yet. Before `desired` is confirmed, existing objects are neither deleted nor changed,
/// apart from the cluster IPs, gateways, pods, labels and NetworkPolicies, which this cluster knows
/// by itself.
pub fn diff(desired: &DesiredObjects, observed: &ObservedObjects) -> Vec<Action> {
    let mut actions = Vec::new();
    let mut deletions = Vec::new();
    imports::actions(desired, observed, &mut actions);
    dependants::actions(desired, observed, &mut actions, &mut deletions);
    exports::actions(desired, observed, &mut actions);
    property_actions(desired, observed, &mut actions);

    if !observed.complete {
        return actions;
    }

    labeled::export_actions(observed, &mut actions);
    if desired.confirmed {
        let namespaces = desired.missing_namespaces.iter().cloned();
        actions.extend(namespaces.map(Action::CreateNamespace));
        obsolete::actions(desired, observed, &mut actions);
        actions.append(&mut deletions);
    } else {
        dependants::obsolete_pods(desired, observed, &mut actions);
        labeled::obsolete_slices(desired, observed, &mut actions);
    }

    actions
}

/// Existing objects with the name of a desired one that this controller does not manage. They are
/// not written.
pub fn unmanaged_objects(desired: &DesiredObjects, observed: &ObservedObjects) -> Vec<Object> {
    fn unmanaged<'a, K: Ord + Clone + 'a, D, T>(
        desired: &'a BTreeMap<K, D>,
        observed: &'a SharedMap<K, Arc<ObservedObject<T>>>,
        object: impl Fn(K) -> Object + 'a,
    ) -> impl Iterator<Item = Object> + 'a {
        let keys = desired
            .keys()
            .filter(|key| observed.get(*key).is_some_and(|existing| !existing.managed));
        keys.map(move |key| object(key.clone()))
    }

    unmanaged(&desired.imports, &observed.imports, Object::Import)
        .chain(unmanaged(
            &desired.derived,
            &observed.derived,
            Object::Derived,
        ))
        .chain(unmanaged(&desired.slices, &observed.slices, Object::Slice))
        .chain(unmanaged(
            &desired.properties,
            &observed.properties,
            Object::Property,
        ))
        .collect()
}

fn property_actions(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    for (name, value) in &desired.properties {
        let differs = |existing: &ObservedObject<String>| existing.content.as_ref() != Some(value);
        if must_write(
            observed.properties.get(name),
            observed,
            desired.confirmed,
            differs,
        ) {
            actions.push(Action::ApplyProperty {
                name: name.clone(),
                value: value.clone(),
            });
        }
    }
}

/// Whether to write an object: if it is certainly missing, or if it is managed, differs and may be
/// changed. An object that is being deleted is not written, because the write would recreate only a
/// part of it.
fn must_write<T>(
    existing: Option<&Arc<ObservedObject<T>>>,
    observed: &ObservedObjects,
    may_change: bool,
    differs: impl FnOnce(&ObservedObject<T>) -> bool,
) -> bool {
    match existing {
        None => observed.complete,
        Some(existing) => may_change && existing.managed && !existing.deleting && differs(existing),
    }
}

/// The managed ServiceImport as an owner of other objects. `None` until it exists, since its uid is
/// not known before.
fn import_owner<'a>(import: &'a ServiceId, observed: &'a ObservedObjects) -> Option<OwnerRef<'a>> {
    let existing = observed
        .imports
        .get(import)
        .filter(|import| import.managed && !import.deleting)?;
    Some(OwnerRef {
        kind: OwnerKind::Import,
        name: import.name.as_str(),
        uid: &existing.uid,
    })
}

#[derive(Debug, Clone, Copy)]
struct OwnerRef<'a> {
    kind: OwnerKind,
    name: &'a str,
    uid: &'a str,
}

impl OwnerRef<'_> {
    fn to_owner(self) -> Owner {
        Owner {
            kind: self.kind,
            name: self.name.to_owned(),
            uid: self.uid.to_owned(),
        }
    }

    fn owns<T>(self, object: &ObservedObject<T>) -> bool {
        object.owner_uid.as_deref() == Some(self.uid)
    }
}

#[cfg(test)]
mod tests;
