//! Values that Envoy computes for each connection, for filters and load balancing.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_envoy_api::envoy::config::core::v3::SubstitutionFormatString;
use agent_envoy_api::envoy::config::core::v3::substitution_format_string::Format;
use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::extensions::filters::common::set_filter_state::v3::{
    FilterStateValue, filter_state_value,
};
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;

use super::listener::filter;
use super::messages::inline;

/// The client of a connection, for session affinity: the workload with this Envoy, and the source
/// address if several clients use the same Envoy. The address alone is the same for all sidecars.
pub(crate) const CLIENT: &str = "isthmus.client";
/// The address for an `ORIGINAL_DST` cluster.
const ADDRESS: &str = "envoy.network.transport_socket.original_dst_address";
/// The ALPN protocols for upstream connections.
pub(crate) const ALPN: &str = "envoy.network.application_protocols";
/// The cluster of the TCP proxy.
const CLUSTER: &str = "envoy.tcp_proxy.cluster";

/// Sets [`CLIENT`].
pub(crate) fn client() -> Filter {
    set_client("%CEL(xds.node.id)%/%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%")
}

/// Sets [`CLIENT`] to the address, which is the same for all Envoys of a Gateway.
pub(crate) fn client_address() -> Filter {
    set_client("%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%")
}

fn set_client(format: &str) -> Filter {
    let client = value(CLIENT, "envoy.hashable_string", format);
    set(&Config {
        on_new_connection: vec![client],
        ..Config::default()
    })
}

/// Sets the cluster of the TCP proxy.
pub(crate) fn cluster(format: &str) -> Filter {
    set(&Config {
        on_new_connection: vec![cluster_value(format)],
        ..Config::default()
    })
}

/// The cluster of the TCP proxy. If it is empty, the configured one applies.
pub(crate) fn cluster_value(format: &str) -> FilterStateValue {
    FilterStateValue {
        skip_if_empty: true,
        ..value(CLUSTER, CLUSTER, format)
    }
}

/// Sets the address for the `ORIGINAL_DST` cluster `name` after the TLS handshake. If a gate has
/// selected another cluster, it sets one that refuses connections.
pub(crate) fn address_if_selected(name: &str, address: SocketAddr) -> Filter {
    let format =
        format!("%CEL(filter_state['{CLUSTER}'] == b'{name}' ? '{address}' : '127.0.0.1:0')%");
    set(&Config {
        on_downstream_tls_handshake: vec![value(ADDRESS, ADDRESS, &format)],
        ..Config::default()
    })
}

/// Replaces the original destination of the connections to some ports.
pub(crate) fn address_by_port(addresses: &BTreeMap<u16, SocketAddr>) -> Filter {
    let values = addresses.iter().map(|(port, address)| FilterStateValue {
        skip_if_empty: true,
        ..value(
            ADDRESS,
            ADDRESS,
            &format!("%CEL(destination.port == {port} ? '{address}' : '')%"),
        )
    });

    set(&Config {
        on_new_connection: values.collect(),
        ..Config::default()
    })
}

/// Replaces the address of the original destination by the client's, and keeps its port. Envoy
/// skips the format of the other IP family, because it cannot parse the result.
pub(crate) fn address_of_client() -> Filter {
    let formats = [
        "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%:%DOWNSTREAM_LOCAL_PORT%",
        "[%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%]:%DOWNSTREAM_LOCAL_PORT%",
    ];

    set(&Config {
        on_new_connection: formats.map(|format| value(ADDRESS, ADDRESS, format)).into(),
        ..Config::default()
    })
}

/// Replaces the ALPN protocols of the cluster.
pub(crate) fn alpn(protocols: &[&str]) -> Filter {
    set(&Config {
        on_new_connection: vec![value(ALPN, ALPN, &protocols.join(","))],
        ..Config::default()
    })
}

/// Sets `key` when the connection is accepted.
pub(crate) fn on_accept(key: &str, format: &str) -> Filter {
    set(&Config {
        on_new_connection: vec![string(key, format)],
        ..Config::default()
    })
}

/// Selects the cluster of the TCP proxy by weight. With its own weights, the proxy would ignore the
/// cluster that a gate sets.
pub(crate) fn weighted_cluster(clusters: &[(&str, u32)]) -> Config {
    const RANDOM: &str = "isthmus.random";

    let total: u128 = clusters.iter().map(|(_, weight)| u128::from(*weight)).sum();

    // A UUID begins with 32 random bits.
    let mut values = Vec::from_iter((clusters.len() > 1).then(|| string(RANDOM, "%UNIQUE_ID%")));
    let mut before = 0;

    for (name, weight) in clusters.iter().filter(|(_, weight)| *weight > 0) {
        values.push(match (before << 32) / total {
            0 => cluster_value(name),
            start => cluster_value(&format!(
                "%CEL(filter_state['{RANDOM}'] >= b'{start:08x}' ? '{name}' : '')%"
            )),
        });
        before += u128::from(*weight);
    }

    Config {
        on_new_connection: values,
        ..Config::default()
    }
}

pub(crate) fn string(key: &str, format: &str) -> FilterStateValue {
    value(key, "envoy.string", format)
}

/// The same, but missing values are empty instead of `-`, and an empty result sets nothing.
pub(crate) fn non_empty_string(key: &str, format: &str) -> FilterStateValue {
    let mut value = FilterStateValue {
        skip_if_empty: true,
        ..string(key, format)
    };
    if let Some(filter_state_value::Value::FormatString(format)) = &mut value.value {
        format.omit_empty_values = true;
    }
    value
}

pub(crate) fn set(config: &Config) -> Filter {
    filter("envoy.filters.network.set_filter_state", config)
}

pub(crate) fn value(key: &str, factory: &str, format: &str) -> FilterStateValue {
    let format = Format::TextFormatSource(inline(format.to_owned()));
    FilterStateValue {
        key: Some(filter_state_value::Key::ObjectKey(key.to_owned())),
        factory_key: factory.to_owned(),
        skip_if_empty: false,
        value: Some(filter_state_value::Value::FormatString(
            SubstitutionFormatString {
                format: Some(format),
                omit_empty_values: false,
            },
        )),
    }
}
