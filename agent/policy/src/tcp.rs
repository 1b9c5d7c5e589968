//! Rules for TCP connections.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use crate::{Client, Clients, Destination, Hostname, Source, matches_labels};

/// Distributes the connections to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TcpRule {
    /// The ports that it applies to; empty: all.
    pub ports: Vec<NonZeroU16>,
    /// Where the connections go, with weights.
    pub to: Vec<(Destination, u32)>,
    /// The clients whose connections it applies to.
    #[serde(default, skip_serializing_if = "ClientMatch::is_any")]
    pub client: ClientMatch,
}

/// Conditions on the pod of a client. The default matches all clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientMatch {
    pub namespace: Option<Namespace>,
    /// Labels that it must have.
    pub labels: BTreeMap<String, String>,
}

impl ClientMatch {
    /// Whether it has no condition.
    pub fn is_any(&self) -> bool {
        self.namespace.is_none() && self.labels.is_empty()
    }
}

/// A TCP or TLS route of sidecars.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamRule {
    /// The resource with the route.
    pub source: Source,
    /// The namespaces to which it applies. Only that of [`TcpRule::client`], if this names one.
    pub clients: Clients,
    /// The name that they send; `None` for a TCP route.
    pub sni: Option<Hostname>,
    /// Its ports and destinations.
    pub rule: TcpRule,
}

impl StreamRule {
    /// Whether it applies to the connections of a client to a port.
    pub fn applies(&self, client: Client<'_>, port: NonZeroU16) -> bool {
        self.clients
            .includes(client.namespace.map(Namespace::as_str))
            && matches_labels(&self.rule.client.labels, client.labels)
            && self.has_port(port)
    }

    /// Whether it applies to a port.
    pub fn has_port(&self, port: NonZeroU16) -> bool {
        self.rule.ports.is_empty() || self.rule.ports.contains(&port)
    }
}
