//! The zones of the local east-west gateways.

use std::collections::BTreeMap;
use std::net::IpAddr;

use federation_model::Zone;

/// The ready gateways whose node has a zone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GatewayZones {
    /// By the name of the pod.
    pub by_name: BTreeMap<String, Zone>,
    pub by_address: BTreeMap<IpAddr, Zone>,
}

impl GatewayZones {
    /// Whether a ready gateway runs in the zone.
    pub fn covers(&self, zone: &Zone) -> bool {
        self.by_address.values().any(|covered| covered == zone)
    }
}
