//! Reverse sessions, relays and the HTTP proxy.

use agent_data_plane::{GatewayPaths, ReverseCluster};
use federation_model::ClusterId;

use super::{ConvertError, field, peer, peers_to_wire};
use crate::gateway as wire;

pub(super) fn from_wire(from: wire::Paths) -> Result<GatewayPaths, ConvertError> {
    let reverse_cluster = |from: wire::ReverseCluster| {
        Ok(ReverseCluster::entry(
            field::parse("cluster", &from.cluster)?,
            from.is_relayed,
        ))
    };

    let mut paths = GatewayPaths {
        internal_addresses: field::list(
            "internal_addresses",
            from.internal_addresses,
            usize::MAX,
            |text| field::socket_address("", &text),
        )?,
        reverse_to: field::map("reverse_to", from.reverse_to, usize::MAX, peer)?,
        reverse_from: field::list(
            "reverse_from",
            from.reverse_from,
            usize::MAX,
            reverse_cluster,
        )?,
        uses_http_proxy: from.uses_http_proxy,
        ..GatewayPaths::default()
    };

    for wire::RelayAddress {
        cluster,
        address,
        relay,
    } in from.relay_addresses
    {
        let cluster: ClusterId = field::parse("relay_addresses.cluster", &cluster)?;
        let address = field::socket_address("relay_addresses.address", &address)?;
        paths
            .relay_addresses
            .entry(cluster)
            .or_default()
            .insert(address, field::parse("relay_addresses.relay", &relay)?);
    }

    Ok(paths)
}

/// `None` for the default, so that such a configuration keeps its version.
pub(super) fn to_wire(from: &GatewayPaths) -> Option<wire::Paths> {
    let reverse_cluster = |ReverseCluster {
                               cluster,
                               is_relayed,
                           }: &ReverseCluster| wire::ReverseCluster {
        cluster: cluster.to_string(),
        is_relayed: *is_relayed,
    };
    let relay_addresses = from
        .relay_addresses
        .iter()
        .flat_map(|(cluster, addresses)| {
            addresses
                .iter()
                .map(move |(address, relay)| wire::RelayAddress {
                    cluster: cluster.to_string(),
                    address: address.to_string(),
                    relay: relay.to_string(),
                })
        });
    if *from == GatewayPaths::default() {
        return None;
    }

    Some(wire::Paths {
        internal_addresses: from
            .internal_addresses
            .iter()
            .map(ToString::to_string)
            .collect(),
        reverse_to: peers_to_wire(&from.reverse_to),
        reverse_from: from.reverse_from.values().map(reverse_cluster).collect(),
        relay_addresses: relay_addresses.collect(),
        uses_http_proxy: from.uses_http_proxy,
    })
}
