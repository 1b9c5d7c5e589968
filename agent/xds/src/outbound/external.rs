//! How connections to unknown addresses find their host: by the `Host` header or the SNI.
//!
//! Only an inspector can read the SNI. Added to the sidecar's listener, it would replace that
//! listener and close all of its connections. So these connections pass through a listener of their
//! own, which exists only if a ServiceEntry needs it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::filters::listener::proxy_protocol::v3::ProxyProtocol;
use agent_envoy_api::envoy::extensions::filters::listener::tls_inspector::v3::TlsInspector;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_ir::{ClientView, ExternalPort, StreamRoute};
use agent_policy::{Hostname, ProxyProtocolVersion, TcpTimeouts};
use rds::route_action::ClusterSpecifier;

use super::capture::{PASSTHROUGH, await_tcp_cluster};
use super::{capture, timeouts};
use crate::common::listener::{REFUSED, filter, forward_to, listener_filter};
use crate::common::messages::{address, duration};
use crate::common::{filter_state, listener, tls};
use crate::http::{route, rules};
use crate::upstream::cluster;
use crate::{telemetry, upstream};

/// The filter chain for HTTP requests whose host says where they go.
pub(crate) const HTTP: &str = "external_http";
/// The filter chain for TLS connections whose SNI says where they go, and the listener and cluster
/// behind it.
pub(crate) const TLS: &str = "external_tls";
/// Where the listener for TLS accepts connections, only from this Envoy.
const TLS_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 15_002);
/// How long the first bytes of a client decide whether it speaks TLS.
const DETECTION: Duration = Duration::from_millis(100);
/// The beginning of what selects the virtual host of a request, which no address has.
const PREFIX: &str = "external/";

/// What selects the virtual host: the host of the request, with its port if the client sends one,
/// and the original port.
pub(crate) const SELECTOR: &str = "external/%REQ(:authority)%:%DOWNSTREAM_LOCAL_PORT%";

/// The values of [`SELECTOR`] for a host.
pub(crate) fn domains(host: &str, port: u16) -> Vec<String> {
    // Envoy accepts a wildcard only at the beginning.
    let prefix = if host.starts_with('*') { "" } else { PREFIX };
    vec![
        format!("{prefix}{host}:{port}"),
        format!("{prefix}{host}:{port}:{port}"),
    ]
}

/// The virtual host for requests to other hosts.
pub(crate) fn others(policy: OutboundTrafficPolicy) -> rds::VirtualHost {
    let to = ClusterSpecifier::Cluster(PASSTHROUGH.to_owned());
    let mut host = route::forward_all(capture::host_name("external"), to, None);
    host.domains = vec![format!("{PREFIX}*")];
    if policy == OutboundTrafficPolicy::RegistryOnly {
        host.routes = vec![rules::respond_to_all(502)];
        host.metadata = Some(telemetry::service_metadata(telemetry::BLOCKED));
    }
    host
}

/// The filter chain for the connections to a port that follow a route, or none. As in Istio, a
/// route has the timeouts of its first destination.
pub(crate) fn chain(
    view: ClientView<'_>,
    port: &ExternalPort,
    route: Option<&StreamRoute>,
) -> lds::FilterChain {
    let name = upstream::name(&port.id);
    let first = route.and_then(|route| route.to.first()?.0.as_ref());
    let timeouts = timeouts::of_port(view, first.unwrap_or(&port.id));
    let Some(StreamRoute { to, sni, .. }) = route else {
        return listener::chain(
            &name,
            vec![filter_state::client(), to_cluster(&name, timeouts)],
        );
    };

    let names: Vec<_> = to
        .iter()
        .map(|(id, _)| {
            id.as_ref()
                .map_or_else(|| REFUSED.to_owned(), upstream::name)
        })
        .collect();

    let weighted: Vec<_> = names
        .iter()
        .zip(to)
        .map(|(name, (_, weight))| (name.as_str(), *weight))
        .collect();

    let filters = vec![
        filter_state::client(),
        filter_state::set(&filter_state::weighted_cluster(&weighted)),
        to_cluster(REFUSED, timeouts),
    ];

    listener::chain(
        &sni.iter().fold(name, |name, sni| format!("{name}/{sni}")),
        filters,
    )
}

/// The listener that reads the SNI. `chains` are by server name and port.
pub(crate) fn tls_listener(
    chains: BTreeMap<(&Hostname, u16), lds::FilterChain>,
    others: OutboundTrafficPolicy,
) -> lds::Listener {
    let chain = |((host, port), chain): ((&Hostname, u16), _)| lds::FilterChain {
        filter_chain_match: Some(lds::FilterChainMatch {
            destination_port: Some(port.into()),
            server_names: vec![host.to_string()],
            transport_protocol: "tls".to_owned(),
            ..lds::FilterChainMatch::default()
        }),
        ..chain
    };

    lds::Listener {
        name: TLS.to_owned(),
        address: Some(address(TLS_ADDRESS)),
        listener_filters: vec![
            listener_filter("proxy_protocol", &ProxyProtocol::default()),
            listener_filter("tls_inspector", &TlsInspector {}),
        ],
        listener_filters_timeout: Some(duration(DETECTION)),
        continue_on_listener_filters_timeout: true,
        filter_chains: chains.into_iter().map(chain).collect(),
        default_filter_chain: Some(capture::to_others(others)),
        traffic_direction: TrafficDirection::Outbound.into(),
        ..lds::Listener::default()
    }
}

/// Forwards connections to a cluster that Envoy may not know yet.
pub(crate) fn to_cluster(name: &str, timeouts: TcpTimeouts) -> lds::Filter {
    let proxy = TcpProxy {
        on_demand: Some(await_tcp_cluster()),
        ..forward_to(name, true)
    };
    filter(
        "envoy.filters.network.tcp_proxy",
        &listener::with_timeouts(proxy, timeouts),
    )
}

/// The cluster with the listener for TLS.
pub(crate) fn tls_cluster() -> Cluster {
    proxy_protocol_cluster(TLS, TLS_ADDRESS)
}

/// A cluster with another listener of this Envoy. The PROXY protocol tells it the original
/// destination.
pub(crate) fn proxy_protocol_cluster(name: &str, listener: SocketAddr) -> Cluster {
    let socket = tls::after_proxy_header(ProxyProtocolVersion::V2, tls::plain());
    Cluster {
        transport_socket: Some(socket),
        ..cluster::single_endpoint(name.to_owned(), listener)
    }
}
