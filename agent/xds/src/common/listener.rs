//! LDS: the parts of all listeners.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use agent_envoy_api::envoy::config::core::v3::address::Address as Kind;
use agent_envoy_api::envoy::config::core::v3::{
    Address, ExtensionConfigSource, TrafficDirection, TransportSocket,
};
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::{
    TcpProxy, UpstreamConnectMode, tcp_proxy,
};
use agent_envoy_api::envoy::r#type::v3::{HashPolicy, hash_policy};
use agent_policy::TcpTimeouts;
use prost::{Message, Name};

use super::filter_state;
use super::messages::{KEEPALIVE, address, ads, any, duration};
use crate::security::gate::Stage;

/// Connection attempts for one client. After two failures, Envoy ejects the target and selects
/// another one.
const MAX_CONNECT_ATTEMPTS: u32 = 5;
/// How long the TLS handshake of a client may take. East-west gateways forward unauthenticated
/// clients, and Envoy has no default limit.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A listener with one filter chain.
pub(crate) fn single_chain(
    name: String,
    listen: SocketAddr,
    direction: TrafficDirection,
    chain: lds::FilterChain,
) -> lds::Listener {
    lds::Listener {
        name,
        address: Some(address(listen)),
        filter_chains: vec![chain],
        traffic_direction: direction.into(),
        tcp_keepalive: Some(KEEPALIVE),
        ..lds::Listener::default()
    }
}

pub(crate) fn chain(name: &str, filters: Vec<lds::Filter>) -> lds::FilterChain {
    lds::FilterChain {
        name: name.to_owned(),
        filters,
        ..lds::FilterChain::default()
    }
}

/// A filter chain that terminates TLS.
pub(crate) fn tls_chain(
    name: &str,
    socket: TransportSocket,
    filters: Vec<lds::Filter>,
) -> lds::FilterChain {
    lds::FilterChain {
        transport_socket: Some(socket),
        transport_socket_connect_timeout: Some(duration(HANDSHAKE_TIMEOUT)),
        ..chain(name, filters)
    }
}

/// Forwards connections to a cluster; if `sticky`, those of one client to the same target.
pub(crate) fn tcp_proxy(cluster: &str, sticky: bool) -> lds::Filter {
    filter(
        "envoy.filters.network.tcp_proxy",
        &forward_to(cluster, sticky),
    )
}

/// The configuration of [`tcp_proxy`].
pub(crate) fn forward_to(cluster: &str, sticky: bool) -> TcpProxy {
    let key = filter_state::CLIENT.to_owned();
    let by_client = hash_policy::PolicySpecifier::FilterState(hash_policy::FilterState { key });
    let by_client = HashPolicy {
        policy_specifier: Some(by_client),
    };

    TcpProxy {
        stat_prefix: cluster.to_owned(),
        cluster_specifier: Some(tcp_proxy::ClusterSpecifier::Cluster(cluster.to_owned())),
        hash_policy: sticky.then_some(by_client).into_iter().collect(),
        max_connect_attempts: Some(MAX_CONNECT_ATTEMPTS),
        // Only the client and the service know how long a connection may be idle.
        idle_timeout: Some(duration(Duration::ZERO)),
        ..TcpProxy::default()
    }
}

/// Closes connections as a DestinationRule says.
pub(crate) fn with_timeouts(proxy: TcpProxy, timeouts: TcpTimeouts) -> TcpProxy {
    TcpProxy {
        idle_timeout: timeouts.idle.map(duration).or(proxy.idle_timeout),
        max_downstream_connection_duration: timeouts.max_duration.map(duration),
        ..proxy
    }
}

/// Connects upstream only when a gate at `stage` has decided.
pub(crate) fn after_gate(stage: Stage, proxy: TcpProxy) -> TcpProxy {
    match stage {
        Stage::Accept => proxy,
        Stage::Handshake => TcpProxy {
            upstream_connect_mode: UpstreamConnectMode::OnDownstreamTlsHandshake.into(),
            max_early_data_bytes: Some(16 * 1024),
            ..proxy
        },
    }
}

/// A filter with the configuration `M` that Envoy requests by its name.
pub(crate) fn discovered<M: Name>(name: &str) -> lds::Filter {
    let source = ExtensionConfigSource {
        config_source: Some(ads()),
        type_urls: vec![M::type_url()],
    };
    lds::Filter {
        name: name.to_owned(),
        config_type: Some(lds::filter::ConfigType::ConfigDiscovery(source)),
    }
}

pub(crate) fn filter<M: Message + Name>(name: &str, config: &M) -> lds::Filter {
    let config = lds::filter::ConfigType::TypedConfig(any(config));
    lds::Filter {
        name: name.to_owned(),
        config_type: Some(config),
    }
}

/// The filter chain for connections that are not allowed.
pub(crate) const REFUSED: &str = "refused";

/// Closes connections. There is no such cluster, so Envoy counts them in `tcp.refused`.
pub(crate) fn refuse() -> lds::Filter {
    tcp_proxy(REFUSED, false)
}

pub(crate) fn listener_filter<M: Message + Name>(name: &str, config: &M) -> lds::ListenerFilter {
    lds::ListenerFilter {
        name: format!("envoy.filters.listener.{name}"),
        config_type: Some(lds::listener_filter::ConfigType::TypedConfig(any(config))),
        ..lds::ListenerFilter::default()
    }
}

/// All addresses of the pod. `ipv6` includes those of IPv4.
pub(crate) fn any_address(port: u16, ipv6: bool) -> Address {
    let ip: IpAddr = if ipv6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };

    let mut address = address(SocketAddr::new(ip, port));
    if let Some(Kind::SocketAddress(socket)) = &mut address.address {
        socket.ipv4_compat = ipv6;
    }

    address
}
