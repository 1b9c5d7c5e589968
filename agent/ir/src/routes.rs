//! The HTTP routes of a service port.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_policy::{Client, Destination, HashKey, PortRoutes, ServiceRoutes};

use crate::{BackendId, Catalog, Origin, Unresolved};

/// The ports that have routes or consistent hashing. Other requests go to the backend of their port.
pub type RouteTable = BTreeMap<BackendId, Arc<Routes>>;

/// The routes of all resources for one port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    /// In the order of their precedence.
    pub rules: PortRoutes,
    /// The backend of each destination and mirror in them.
    pub destinations: BTreeMap<Destination, Result<BackendId, Unresolved>>,
    /// The key for consistent hashing.
    pub hash: Option<HashKey>,
    /// Without one, the keys of the destinations.
    pub destination_hashes: BTreeMap<Destination, HashKey>,
}

impl Routes {
    /// Merges the routes of resources, and resolves their destinations.
    pub fn new(
        port: &BackendId,
        resources: &[ServiceRoutes],
        hash: Option<HashKey>,
        catalog: &Catalog,
    ) -> Self {
        let rules = PortRoutes::merge(resources, port.port.port);
        let origin = Origin::Service(port.domain, port.port.port);
        let destinations = rules.0.iter().flat_map(|rule| rule.action.destinations());
        let destinations: BTreeMap<_, _> =
            destinations.map(|to| (to.clone(), catalog.resolve(to, origin))).collect();
        let hashes = destinations
            .iter()
            .filter_map(|(to, id)| Some((to.clone(), catalog.hash_key(id.as_ref().ok()?)?.clone())));
        Self { destination_hashes: hashes.collect(), rules, destinations, hash }
    }

    /// The backend of one of the destinations.
    pub fn backend(&self, to: &Destination) -> Option<&BackendId> {
        self.destinations.get(to)?.as_ref().ok()
    }

    /// The destinations and mirrors of the rules that apply to a client. `None` if no rule does.
    pub fn backends_of(&self, client: Client<'_>) -> Option<Vec<&BackendId>> {
        let applies = self.rules.applicable(client);
        let mut rules = self.rules.0.iter().filter(|rule| applies(rule)).peekable();
        rules.peek()?;
        Some(rules.flat_map(|rule| rule.action.destinations()).filter_map(|to| self.backend(to)).collect())
    }

    /// The backends that get mirrored requests.
    pub fn mirrors(&self) -> impl Iterator<Item = &BackendId> {
        let forwards = self.rules.0.iter().filter_map(|rule| rule.action.as_forward());
        forwards.flat_map(|forward| &forward.mirrors).filter_map(|mirror| self.backend(&mirror.to))
    }
}
