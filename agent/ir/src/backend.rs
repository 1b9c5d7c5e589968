//! The endpoints that a proxy balances between, and how it connects to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{BackendTls, Domain, HashKey, TrafficPolicy};
use federation_model::data_plane::{EgressListener, ServicePortId};
use federation_model::sidecars::{Topology, TopologyHints};

/// Backends by their id.
pub type Backends = BTreeMap<BackendId, Arc<Backend>>;

/// A service port, or a subset of its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackendId {
    /// Whether the service is local, imported or external.
    pub domain: Domain,
    /// The service port.
    pub port: ServicePortId,
    /// `None`: all endpoints.
    pub subset: Option<String>,
    /// The first cluster IP or VIP of the service.
    pub address: Option<IpAddr>,
}

impl BackendId {
    /// The DNS name of the service.
    pub fn host(&self) -> String {
        self.domain.host(&self.port.service)
    }
}

/// What becomes a cluster in Envoy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backend {
    /// Its id.
    pub id: BackendId,
    /// Addresses, protocol, and the endpoints by priority, each with its mTLS settings.
    pub port: EgressListener,
    /// The settings of its DestinationRule.
    pub policy: TrafficPolicy,
    /// The settings of its BackendTLSPolicy, at an ingress gateway.
    pub tls: Option<BackendTls>,
    /// Where the addresses of the endpoints come from.
    pub discovery: Discovery,
    /// The endpoints that clients prefer.
    pub hints: TopologyHints,
}

/// Where the addresses of endpoints come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Discovery {
    /// The agent knows them.
    Static,
    /// The proxy resolves names.
    Dns {
        /// The name of each endpoint, in their order.
        hosts: Vec<String>,
        /// Whether only the first address of a response is used.
        first_only: bool,
    },
    /// The only endpoint is the original destination of the connection, with this port.
    OriginalDestination(NonZeroU16),
}

impl Backend {
    /// A backend with static endpoints.
    pub fn new(id: BackendId, port: EgressListener, policy: TrafficPolicy) -> Self {
        Self { id, port, policy, tls: None, discovery: Discovery::Static, hints: TopologyHints::new() }
    }

    /// The key for consistent hashing.
    pub fn hash_key(&self) -> Option<HashKey> {
        self.policy.hash_key(self.port.sticky)
    }

    /// The endpoints for clients on a node or in a zone: those with a hint for it come first.
    pub fn preferring(&self, place: &Topology) -> EgressListener {
        let mut port = self.port.clone();
        port.demote(|target| {
            self.hints.get(place).is_some_and(|preferred| !preferred.contains(&target.address.ip()))
        });
        port
    }
}
