//! Sample values for tests.

use std::collections::BTreeMap;

use federation_model::testing::parse;

use crate::GatewayConfig;

/// The configuration of a gateway in the trust domain `<cluster>.lab`, without services and trust domains.
pub fn gateway_config(cluster: &str) -> GatewayConfig {
    GatewayConfig {
        cluster: parse(cluster),
        trust_domain: parse(&format!("{cluster}.lab")),
        bundles: BTreeMap::new(),
        cluster_domains: BTreeMap::new(),
        peers: BTreeMap::new(),
        ingress: BTreeMap::new(),
        egress: BTreeMap::new(),
        udp_ingress: BTreeMap::new(),
        udp_egress: BTreeMap::new(),
        proxies: Default::default(),
    }
}
