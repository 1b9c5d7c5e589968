//! The watched kinds: how an object is decoded, and where the index keeps it.
//!
//! `table` handles every kind that the plan only needs as a typed object; such a kind is declared
//! in `agent_objects`. The others have a file each: Services and EndpointSlices are reduced to what
//! exports need, some kinds are written by the controller as well (`agent_mcs::observed`), and some
//! locate the gateways or the sidecars. `evidence` has those that show which Services have state.

mod cni_policy;
mod evidence;
mod export;
mod import;
mod managed;
mod namespace;
mod node;
mod pod;
mod property;
mod service;
mod slice;
mod table;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_objects::{Document, Finding, ObjectKey, Resource, TABLE_KINDS};
use federation_model::SharedMap;

use self::evidence::EVIDENCE_KINDS;
use super::index::{Index, Touched};

pub(super) use export::ServiceExports;
pub(super) use import::ServiceImports;
pub(super) use namespace::Namespaces;
pub(super) use node::{Node, Nodes};
pub(super) use pod::Pods;
pub(super) use property::ClusterProperties;
pub(super) use service::{LoadBalancer, Services};
pub(super) use slice::{EndpointSlices, LeanEndpoint, LeanSlice};

/// A kind that is watched.
pub(super) trait WatchedKind: Sync {
    /// The API resource.
    fn resource(&self) -> &Resource;

    /// Whether exports depend on it: nothing is published before such a kind is listed.
    fn is_local(&self) -> bool {
        true
    }

    /// Whether only metadata is requested.
    fn metadata_only(&self) -> bool {
        false
    }

    /// Decodes an object.
    ///
    /// # Errors
    /// With the first error and its field.
    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding>;

    /// Removes an object from the index.
    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched;

    /// The keys of all objects in the index.
    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey>;

    /// The number of objects in the index.
    fn count(&self, index: &Index) -> usize;
}

/// Puts a decoded object into the index.
pub(super) type Insert = Box<dyn FnOnce(&mut Index) -> Touched + Send>;

/// An entry of [`kinds`].
pub(super) type KindRef = &'static dyn WatchedKind;

/// Every watched kind.
pub(super) fn kinds() -> impl Iterator<Item = KindRef> {
    let special: [KindRef; 8] = [
        &Namespaces,
        &Services,
        &EndpointSlices,
        &ServiceExports,
        &ServiceImports,
        &ClusterProperties,
        &Nodes,
        &Pods,
    ];

    special
        .into_iter()
        .chain(EVIDENCE_KINDS.iter().map(|kind| -> KindRef { kind }))
        .chain(TABLE_KINDS.iter().map(|kind| -> KindRef { kind }))
        .chain(cni_policy::KINDS.iter().map(|kind| -> KindRef { kind }))
}

/// Inserts an object; returns whether that changed anything.
fn put<K: Ord + Clone, T: PartialEq>(
    map: &mut SharedMap<K, Arc<T>>,
    key: K,
    object: Arc<T>,
) -> bool {
    let changed = map.get(&key) != Some(&object);
    if changed {
        map.insert(key, object);
    }
    changed
}

#[cfg(test)]
mod tests;
