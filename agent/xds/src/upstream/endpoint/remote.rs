//! EDS: a listed endpoint of another cluster.
//!
//! Its first address is a placeholder that fails at once. Envoy then tries the east-west gateways
//! one after the other, the next one after 300 ms without a TLS handshake (Happy Eyeballs). So a
//! failed gateway does not count against the endpoint.

use std::net::SocketAddr;

use agent_envoy_api::envoy::config::endpoint::v3 as eds;
use agent_ir::RemoteEndpoint;
use federation_model::ClusterId;

use crate::common::messages::{address, struct_of};

/// Adds the gateways to an endpoint whose address is a placeholder.
pub(super) fn set_gateways(gateways: &[SocketAddr], endpoint: &mut eds::LbEndpoint) {
    if let Some(eds::lb_endpoint::HostIdentifier::Endpoint(host)) = &mut endpoint.host_identifier {
        let gateway = |gateway: &_| eds::endpoint::AdditionalAddress {
            address: Some(address(*gateway)),
        };
        host.additional_addresses = gateways.iter().map(gateway).collect();
    }
}

/// Adds the SNI and the hash key to an endpoint.
pub(super) fn apply(remote: &RemoteEndpoint, cluster: &ClusterId, endpoint: &mut eds::LbEndpoint) {
    if let Some(eds::lb_endpoint::HostIdentifier::Endpoint(host)) = &mut endpoint.host_identifier {
        host.hostname = remote.sni();
    }

    // The placeholder changes with the gateways, but clients must keep their endpoint.
    let key = struct_of("hash_key", &format!("{cluster}/{}", remote.selector.id));
    endpoint
        .metadata
        .get_or_insert_default()
        .filter_metadata
        .insert("envoy.lb".to_owned(), key);
}
