//! The route of one backend, encoded once for all nodes that order its endpoints alike.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use agent_ir::{AmbientRouting, Backend, Topology};
use federation_model::ClusterId;

use super::json;
use crate::Route;
use crate::changes::TargetChanges;

/// The place of the clients, and the number of the route that they have, if any.
type Audience = (Option<Topology>, Option<u64>);

/// One version of a route.
#[derive(Debug)]
pub(crate) struct SharedRoute {
    /// Identifies the version.
    number: u64,
    backend: Arc<Backend>,
    routing: AmbientRouting,
    cluster: ClusterId,
    /// The JSON of the route or of its changes, once a node has needed it.
    encoded: Mutex<BTreeMap<Audience, Option<Arc<str>>>>,
}

impl PartialEq for SharedRoute {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for SharedRoute {}

impl SharedRoute {
    pub(super) fn new(
        number: u64,
        backend: &Arc<Backend>,
        routing: AmbientRouting,
        cluster: &ClusterId,
    ) -> Self {
        Self {
            number,
            backend: Arc::clone(backend),
            routing,
            cluster: cluster.clone(),
            encoded: Mutex::default(),
        }
    }

    pub(super) fn backend(&self) -> &Backend {
        &self.backend
    }

    /// Whether all nodes get the same from both. A backend has much that node proxies do not read.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        if self.backend == other.backend && self.routing == other.routing {
            return true;
        }

        let is_same_everywhere =
            |it: &Self| it.backend.hints.is_empty() && it.backend.locality.is_none();
        is_same_everywhere(self)
            && is_same_everywhere(other)
            && self.backend.port.vip == other.backend.port.vip
            && self.json(&[]) == other.json(&[])
    }

    /// The [`Route`] for a node.
    pub(crate) fn json(&self, node: &[Topology]) -> Arc<str> {
        let place = self.backend.relevant_place(node);
        let encoded = self.cached(place, None, || Some(json(&self.route(place))));
        encoded.expect("a whole route always has an encoding")
    }

    /// The [`TargetChanges`] for a node that has `last`. `None` if it needs the whole route.
    pub(crate) fn changes_since(&self, last: &Self, node: &[Topology]) -> Option<Arc<str>> {
        let place = self.backend.relevant_place(node);
        if place != last.backend.relevant_place(node) {
            return None;
        }

        self.cached(place, Some(last.number), || {
            let changes = TargetChanges::between(&last.route(place), &self.route(place))?;
            Some(json(&changes))
        })
    }

    fn route(&self, place: Option<&Topology>) -> Route {
        Route::new(&self.backend, &self.routing, place, &self.cluster)
    }

    fn cached(
        &self,
        place: Option<&Topology>,
        last: Option<u64>,
        encode: impl FnOnce() -> Option<Arc<str>>,
    ) -> Option<Arc<str>> {
        // With a copy for each node, the memory would be nodes × endpoints.
        if let Some(Topology::Node(_)) = place {
            return encode();
        }

        let mut encoded = self.encoded.lock().unwrap_or_else(PoisonError::into_inner);
        encoded
            .entry((place.cloned(), last))
            .or_insert_with(encode)
            .clone()
    }
}
