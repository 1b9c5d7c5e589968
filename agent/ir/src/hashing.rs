//! Keys for consistent hashing that differ between clients. In Envoy, the key is part of a route.

use std::sync::Arc;

use agent_policy::{Client, DestinationRules, ExternalHost, HashKey};

use crate::BackendId;

/// What selects the DestinationRule of a client for one service.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientHashing {
    /// All DestinationRules.
    pub rules: Arc<DestinationRules>,
    /// The declarations of an external service, the oldest first.
    pub hosts: Vec<Arc<ExternalHost>>,
    /// Whether the service has session affinity.
    pub sticky: bool,
}

impl ClientHashing {
    /// The key that the DestinationRule of a client sets for a backend of the service.
    pub(crate) fn key(&self, id: &BackendId, client: Client<'_>) -> Option<HashKey> {
        let declared = self
            .hosts
            .iter()
            .filter(|host| host.is_visible(client.namespace) && host.has_port(id.port.port));
        let host = declared.min_by_key(|host| client.namespace != Some(&host.namespace));
        let owner = id
            .entry_namespace
            .as_ref()
            .or_else(|| host.map(|host| &host.namespace));

        let rule = &self
            .rules
            .select(
                &id.host(),
                owner.unwrap_or(&id.port.service.namespace),
                client,
            )?
            .rule;

        let subset = id.subset.as_ref().and_then(|name| rule.subsets.get(name));
        rule.policy_of(id.port.port.get(), subset)
            .hash_key(self.sticky)
    }
}
