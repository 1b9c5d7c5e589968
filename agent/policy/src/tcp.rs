//! Rules for TCP connections.

use std::num::NonZeroU16;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use crate::{Clients, Destination, Hostname, Source};

/// Distributes the connections to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TcpRule {
    /// The ports that it applies to; empty: all.
    pub ports: Vec<NonZeroU16>,
    /// Where the connections go, with weights.
    pub to: Vec<(Destination, u32)>,
}

/// A TCP or TLS route of sidecars.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamRule {
    /// The resource with the route.
    pub source: Source,
    /// The clients to which it applies.
    pub clients: Clients,
    /// The name that they send; `None` for a TCP route.
    pub sni: Option<Hostname>,
    /// Its ports and destinations.
    pub rule: TcpRule,
}

impl StreamRule {
    /// Whether it applies to the connections of a client to a port.
    pub fn applies(&self, client: Option<&Namespace>, port: NonZeroU16) -> bool {
        self.clients.includes(client.map(Namespace::as_str)) && self.has_port(port)
    }

    /// Whether it applies to a port.
    pub fn has_port(&self, port: NonZeroU16) -> bool {
        self.rule.ports.is_empty() || self.rule.ports.contains(&port)
    }
}
