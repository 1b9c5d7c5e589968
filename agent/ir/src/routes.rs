//! The HTTP routes of a service port.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_policy::{
    AliasRoutes, Client, Destination, HashKey, PortRoute, PortRoutes, ServiceRoutes,
};
use federation_model::ServiceId;

use crate::{BackendId, Catalog, ClientHashing, Origin, Unresolved};

/// The ports that have routes or consistent hashing. Other requests go to the backend of their
/// port.
pub type RouteTable = BTreeMap<BackendId, Arc<Routes>>;

/// The routes of all resources for one port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    /// In the order of their precedence.
    pub rules: PortRoutes,
    /// Those of the ExternalName Services with this target. They precede the rules.
    pub aliases: Vec<AliasRoutes>,
    /// The backend of each destination and mirror in them.
    pub destinations: BTreeMap<Destination, Result<BackendId, Unresolved>>,
    /// The key for consistent hashing of clients without a DestinationRule of their own. See
    /// [`Self::hash_key`].
    pub hash: Option<HashKey>,
    /// Without one, the keys of the destinations.
    pub destination_hashes: BTreeMap<Destination, HashKey>,
    /// The port and the destinations whose key depends on the client.
    pub client_hashing: BTreeMap<BackendId, Arc<ClientHashing>>,
}

impl Routes {
    /// Merges the routes of resources, and resolves their destinations.
    pub fn new(
        port: &BackendId,
        resources: &[ServiceRoutes],
        hash: Option<HashKey>,
        catalog: &Catalog,
    ) -> Self {
        Self::with_aliases(port, resources, &BTreeMap::new(), hash, catalog)
    }

    /// The same for the target of ExternalName Services that have routes.
    pub fn with_aliases(
        port: &BackendId,
        resources: &[ServiceRoutes],
        aliases: &BTreeMap<ServiceId, Vec<ServiceRoutes>>,
        hash: Option<HashKey>,
        catalog: &Catalog,
    ) -> Self {
        let rules = PortRoutes::merge(resources, port.port.port);
        let aliases = aliases.iter().map(|(service, resources)| AliasRoutes {
            service: service.clone(),
            cluster_domain: catalog.cluster_domain.clone(),
            rules: PortRoutes::merge(resources, port.port.port),
        });

        let aliases: Vec<_> = aliases.filter(|alias| !alias.rules.0.is_empty()).collect();
        let origin = Origin::Service(port.domain, port.port.port);
        let all = rules
            .0
            .iter()
            .chain(aliases.iter().flat_map(|alias| &alias.rules.0));

        let destinations: BTreeMap<_, _> = all
            .flat_map(|rule| rule.action.destinations())
            .map(|to| (to.clone(), catalog.resolve(to, origin)))
            .collect();
        let hashes = destinations.iter().filter_map(|(to, id)| {
            Some((to.clone(), catalog.hash_key(id.as_ref().ok()?)?.clone()))
        });

        let client_hashing = destinations
            .values()
            .flatten()
            .chain([port])
            .filter_map(|id| {
                Some((
                    id.clone(),
                    catalog
                        .get(id.domain, &id.port.service)?
                        .client_hashing
                        .clone()?,
                ))
            });

        Self {
            destination_hashes: hashes.collect(),
            client_hashing: client_hashing.collect(),
            rules,
            aliases,
            destinations,
            hash,
        }
    }

    /// Whether all clients have the same rules and keys.
    pub fn are_for_all(&self) -> bool {
        self.rules.are_for_all() && self.aliases.is_empty() && self.client_hashing.is_empty()
    }

    /// Whether they exist only because the DestinationRules of other clients have a key for `port`.
    pub fn are_for_others(&self, port: &BackendId, client: Client<'_>) -> bool {
        self.rules.0.is_empty()
            && self.aliases.is_empty()
            && self.hash.is_none()
            && !self.client_hashing.is_empty()
            && self.hash_key(port, client, None).is_none()
    }

    /// The key for consistent hashing of a client: that of `port`, or else the first one of the
    /// destinations of `rule`.
    pub fn hash_key(
        &self,
        port: &BackendId,
        client: Client<'_>,
        rule: Option<&PortRoute>,
    ) -> Option<HashKey> {
        let key = |id: &BackendId, common: Option<&HashKey>| {
            self.client_hashing
                .get(id)
                .and_then(|hashing| hashing.key(id, client))
                .or_else(|| common.cloned())
        };

        key(port, self.hash.as_ref()).or_else(|| {
            rule?
                .action
                .destinations()
                .find_map(|to| key(self.backend(to)?, self.destination_hashes.get(to)))
        })
    }

    /// The backend of one of the destinations.
    pub fn backend(&self, to: &Destination) -> Option<&BackendId> {
        self.destinations.get(to)?.as_ref().ok()
    }

    /// The destinations and mirrors of the rules that apply to a client. `None` if no rule does.
    pub fn backends_of(&self, client: Client<'_>) -> Option<Vec<&BackendId>> {
        let applicable = self.all_rules().flat_map(|rules| {
            let applies = rules.applicable(client);
            rules.0.iter().filter(move |rule| applies(rule))
        });
        let mut rules = applicable.peekable();
        rules.peek()?;

        Some(
            rules
                .flat_map(|rule| rule.action.destinations())
                .filter_map(|to| self.backend(to))
                .collect(),
        )
    }

    /// The backends that get mirrored requests.
    pub fn mirrors(&self) -> impl Iterator<Item = &BackendId> {
        let forwards = self
            .all_rules()
            .flat_map(|rules| &rules.0)
            .filter_map(|rule| rule.action.as_forward());
        forwards
            .flat_map(|forward| &forward.mirrors)
            .filter_map(|mirror| self.backend(&mirror.to))
    }

    fn all_rules(&self) -> impl Iterator<Item = &PortRoutes> {
        self.aliases
            .iter()
            .map(|alias| &alias.rules)
            .chain([&self.rules])
    }
}
