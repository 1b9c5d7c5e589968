//! Sample values for tests.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::SharedMap;
use federation_model::testing::parse;

use crate::{GatewayConfig, GatewayPaths, Trust};

/// The configuration of a gateway in the trust domain `<cluster>.lab`, without services and trust
/// domains.
pub fn gateway_config(cluster: &str) -> GatewayConfig {
    GatewayConfig {
        trust: Trust::new(parse(cluster), parse(&format!("{cluster}.lab"))),
        peers: BTreeMap::new(),
        paths: GatewayPaths::default(),
        ingress: SharedMap::new(),
        egress: SharedMap::new(),
        udp_ingress: SharedMap::new(),
        udp_egress: SharedMap::new(),
        drains: BTreeMap::new(),
        withheld_endpoints: BTreeSet::new(),
        active_exports: Default::default(),
        clients: Default::default(),
    }
}
