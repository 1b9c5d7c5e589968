//! The exports that a gateway must not serve on the word of a stored configuration: another cluster
//! may have been promoted while this cluster was off.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_model::ServiceId;
use serde::{Deserialize, Serialize};

use crate::{ExportedPort, GatewayConfig};

/// The services that fail over manually, and whose active cluster is the local one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveExports {
    pub services: BTreeSet<ServiceId>,
    /// Whether the agent has just started, and still asks the other exporters for a later
    /// promotion.
    pub awaits_peers: bool,
}

impl ActiveExports {
    pub fn is_empty(&self) -> bool {
        self.services.is_empty()
    }
}

impl ExportedPort {
    /// Makes the gateways refuse new connections. Open connections stay.
    pub fn remove_endpoints(&mut self) {
        self.endpoints = Arc::default();
        self.traits = Arc::default();
        self.subsets.values_mut().for_each(BTreeSet::clear);
    }
}

impl GatewayConfig {
    /// A copy in which no client reaches the active exports.
    #[must_use]
    pub fn without_active_exports(&self) -> Self {
        let mut config = self.clone();
        let services = &self.active_exports.services;

        for (id, port) in config
            .ingress
            .iter_mut()
            .chain(config.udp_ingress.iter_mut())
        {
            if services.contains(&id.service) {
                port.remove_endpoints();
            }
        }
        for (id, listener) in config.egress.iter_mut().chain(config.udp_egress.iter_mut()) {
            if services.contains(&id.service) {
                listener.groups = Arc::default();
            }
        }
        config
    }
}
