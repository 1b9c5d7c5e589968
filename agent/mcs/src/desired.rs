//! Computes the objects that the API server should hold.
//!
//! Before the federation's view is known, only the conditions of this cluster's ServiceExports are
//! desired. [`DesiredObjects::confirmed`] tells [`diff`](super::diff) whether a missing object may
//! be deleted.

mod conflict;
mod derived;
mod derived_slices;
mod exports;
mod failover;
mod imports;
mod namespaces;
mod properties;
mod services;
mod slices;

use std::collections::{BTreeMap, BTreeSet};

use federation_model::{Namespace, ServiceId};

pub use self::failover::FailoverState;
pub use self::namespaces::NamespacePattern;
pub(crate) use self::slices::{Gateways, gateways};
use super::action::Object;
use super::catalog::Freshness;
use super::content::{
    Condition, ConditionStatus, DerivedContent, ImportContent, ImportStatus, SliceContent,
};
use super::input::Input;
use super::observed::{ObjectName, ObservedObjects};

/// The reason of the condition `Ready` after a rejected write.
const WRITE_REFUSED: &str = "WriteRefused";

/// The desired objects, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DesiredObjects {
    /// Whether a server has confirmed the federation's view since the start. Otherwise existing
    /// objects are neither changed nor deleted.
    pub confirmed: bool,
    /// ServiceImports.
    pub imports: BTreeMap<ServiceId, DesiredImport>,
    /// Derived Services.
    pub derived: BTreeMap<ObjectName, DerivedContent>,
    /// EndpointSlices.
    pub slices: BTreeMap<ObjectName, DesiredSlice>,
    /// Conditions of this cluster's ServiceExports. Exports that were not checked yet have no
    /// entry.
    pub export_conditions: BTreeMap<ServiceId, Vec<Condition>>,
    /// Values of the ClusterProperties, by name.
    pub properties: BTreeMap<String, String>,
    /// The namespaces of imports that do not exist, and that the agent may create.
    pub missing_namespaces: BTreeSet<Namespace>,
    /// The imported services whose local Service should fail over under its own name.
    pub failover_states: BTreeMap<ServiceId, FailoverState>,
}

impl DesiredObjects {
    /// Reports in the ServiceImport that `object`, which clients need, cannot be written.
    pub fn mark_rejected(&mut self, object: &Object, message: &str) {
        let import = match object {
            Object::Derived(name) => self.derived.get(name).map(|derived| &derived.import),
            Object::Slice(name) => self.slices.get(name).map(|slice| &slice.import),
            Object::Export(_) | Object::Import(_) | Object::Property(_) | Object::Namespace(_) => {
                None
            }
        };

        let ready = import
            .and_then(|import| self.imports.get_mut(import))
            .map(|import| &mut import.status.ready);

        // One of several rejected objects is enough.
        if let Some(ready) = ready.filter(|ready| ready.reason != WRITE_REFUSED) {
            ready.status = ConditionStatus::False;
            ready.reason = WRITE_REFUSED.to_owned();
            ready.message = format!(
                "The API server rejects {object}: {message}. {}",
                ready.message
            );
        }
    }
}

/// A desired ServiceImport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredImport {
    /// Its spec, labels and annotations.
    pub content: ImportContent,
    pub status: ImportStatus,
}

/// A desired EndpointSlice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredSlice {
    /// The ServiceImport that owns it.
    pub import: ServiceId,
    pub content: SliceContent,
}

/// Computes the desired objects.
pub fn desired_objects(input: &Input, observed: &ObservedObjects) -> DesiredObjects {
    let ids = input.catalog.services.keys().chain(observed.exports.keys());
    desired_for(&ids.cloned().collect(), input, observed)
}

/// The desired objects of the services `ids`, and the ClusterProperties.
pub(crate) fn desired_for(
    ids: &BTreeSet<ServiceId>,
    input: &Input,
    observed: &ObservedObjects,
) -> DesiredObjects {
    let known = input.catalog.freshness != Freshness::Unknown;
    let services = if known {
        services::services(ids, input, observed)
    } else {
        Vec::new()
    };

    let mut desired = DesiredObjects {
        confirmed: input.catalog.freshness == Freshness::Confirmed,
        export_conditions: exports::conditions(ids, input, observed, &services),
        properties: if known {
            properties::properties(input, observed)
        } else {
            BTreeMap::new()
        },
        ..DesiredObjects::default()
    };

    if observed.capabilities.imports.is_none() {
        return desired;
    }

    let gateways = gateways(input, observed);

    for service in &services {
        let namespace = &service.id.namespace;
        if !observed.namespaces.contains(namespace) {
            let mut patterns = input.creatable_namespaces.iter();
            if patterns.any(|pattern| pattern.matches(namespace)) {
                desired.missing_namespaces.insert(namespace.clone());
            }
            continue;
        }

        let import = imports::import(service, input, &observed.capabilities);

        // Objects that belong to another controller's ServiceImport are left to that controller.
        if observed
            .imports
            .get(service.id)
            .is_none_or(|import| import.managed)
        {
            if let Some((name, derived)) = derived::derived(service, input, observed) {
                derived_slices::add(&mut desired.slices, &name, &derived, input, &gateways);
                desired.derived.insert(name, derived);
            }

            slices::add_exporters(
                &mut desired.slices,
                service,
                &import.content,
                input,
                &gateways,
            );
            failover::add(&mut desired, service.id, input, observed, &gateways);
        }

        desired.imports.insert(service.id.clone(), import);
    }

    desired
}

#[cfg(test)]
mod tests;
