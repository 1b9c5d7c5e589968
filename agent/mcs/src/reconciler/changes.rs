//! Finds the services and objects that differ between two inputs of the reconciler.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::ServiceId;

use super::Rejections;
use crate::desired::Gateways;
use crate::{Freshness, Input, Object, ObservedObjects};

/// All that the missing writes depend on.
#[derive(Debug)]
pub(super) struct Inputs {
    pub(super) input: Arc<Input>,
    pub(super) observed: ObservedObjects,
    pub(super) gateways: Gateways,
    pub(super) rejections: Rejections,
}

#[derive(Debug)]
pub(super) struct Changes {
    /// The services whose input has changed.
    pub(super) services: BTreeSet<ServiceId>,
    /// The objects that have changed in the API server, or whose rejection has changed.
    pub(super) objects: BTreeSet<Object>,
}

impl Inputs {
    /// `None` if a change can affect every service.
    pub(super) fn changes(&self, last: &Self) -> Option<Changes> {
        // Until the catalog is confirmed, the fate of an EndpointSlice without an import depends on
        // other objects.
        let is_confirmed = self.input.catalog.freshness == Freshness::Confirmed;
        if !is_confirmed || self.gateways != last.gateways {
            return None;
        }

        let mut objects = changed_objects(&self.observed, &last.observed)?;
        objects.extend(changed_keys(&self.rejections, &last.rejections).cloned());
        Some(Changes {
            services: changed_services(&self.input, &last.input)?,
            objects,
        })
    }
}

/// The pattern names all fields, so that a new field cannot be missed.
fn changed_services(input: &Input, last: &Input) -> Option<BTreeSet<ServiceId>> {
    let Input {
        plan,
        clusterset,
        families,
        catalog,
        publish_states,
        gateways: _,
        listen_ports,
        direct,
        remote,
        creatable_namespaces,
    } = input;

    let has_same_settings = plan.cluster == last.plan.cluster
        && plan.vip_view == last.plan.vip_view
        && plan.pod_access.gateway_zones == last.plan.pod_access.gateway_zones
        && *clusterset == last.clusterset
        && *families == last.families
        && *creatable_namespaces == last.creatable_namespaces;
    let has_same_clusters = catalog.freshness == last.catalog.freshness
        && catalog.member == last.catalog.member
        && catalog.alive == last.catalog.alive;
    if !has_same_settings || !has_same_clusters {
        return None;
    }

    let access = &plan.pod_access.services;
    let changed = (catalog.services.changed_keys(&last.catalog.services))
        .chain(access.changed_keys(&last.plan.pod_access.services))
        .chain(direct.changed_keys(&last.direct))
        .chain(remote.changed_keys(&last.remote))
        .chain(changed_keys(
            &catalog.own_exports,
            &last.catalog.own_exports,
        ))
        .chain(changed_keys(publish_states, &last.publish_states))
        .chain(changed_keys(listen_ports, &last.listen_ports).map(|port| &port.service));
    Some(changed.cloned().collect())
}

fn changed_objects(observed: &ObservedObjects, last: &ObservedObjects) -> Option<BTreeSet<Object>> {
    let ObservedObjects {
        complete,
        capabilities,
        namespaces,
        labeled,
        exports_by_label,
        release_uid,
        exports,
        imports,
        derived,
        slices,
        // Each update compares them.
        properties: _,
    } = observed;

    let is_same_cluster = *complete == last.complete
        && *capabilities == last.capabilities
        && *namespaces == last.namespaces
        && *exports_by_label == last.exports_by_label
        && *release_uid == last.release_uid;
    if !is_same_cluster {
        return None;
    }

    let labeled = labeled.changed_keys(&last.labeled).cloned();
    let exports = exports.changed_keys(&last.exports).cloned();
    let imports = imports.changed_keys(&last.imports).cloned();
    let derived = derived.changed_keys(&last.derived).cloned();
    let slices = slices.changed_keys(&last.slices).cloned();

    let changed = (labeled.chain(exports).map(Object::Export))
        .chain(imports.map(Object::Import))
        .chain(derived.map(Object::Derived))
        .chain(slices.map(Object::Slice));
    Some(changed.collect())
}

/// The keys whose values differ. It walks both maps once, unless they are the same map.
fn changed_keys<'a, K: Ord, V: PartialEq>(
    new: &'a BTreeMap<K, V>,
    old: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    let mut changed = Vec::new();
    if std::ptr::eq(new, old) {
        return changed.into_iter();
    }

    let mut old = old.iter().peekable();
    for (key, value) in new {
        while let Some((removed, _)) = old.next_if(|(other, _)| *other < key) {
            changed.push(removed);
        }

        let before = old.next_if(|(other, _)| *other == key);
        if before.is_none_or(|(_, before)| before != value) {
            changed.push(key);
        }
    }

    changed.extend(old.map(|(removed, _)| removed));
    changed.into_iter()
}
