//! The listener of a sidecar for connections of its application, which are redirected to it.
//!
//! It hardly grows with the number of services: the cluster of a connection has the name of its
//! original destination, and Envoy requests one that it did not get ahead when it is used first.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_data_plane::HTTP_DETECTION;
use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_envoy_api::envoy::config::cluster::v3 as cds;
use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::filters::http::on_demand::v3::{OnDemand, OnDemandCds};
use agent_envoy_api::envoy::extensions::filters::listener::http_inspector::v3::HttpInspector;
use agent_envoy_api::envoy::extensions::filters::listener::original_dst::v3::OriginalDst;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::{TcpProxy, tcp_proxy};
use agent_envoy_api::envoy::r#type::v3::Int32Range;
use agent_policy::{ConnectionLimits, HashKey, TcpTimeouts};
use federation_model::AppProtocol;
use lds::listener_filter_chain_match_predicate::{MatchSet, Rule as PortRule};
use rds::route_action::ClusterSpecifier;

use super::destination::{ChainSelection, Unknown};
use super::{destination, external};
use crate::common::listener::{
    REFUSED, any_address, chain, filter, forward_to, listener_filter, refuse, tcp_proxy as forward,
    with_timeouts,
};
use crate::common::messages::{KEEPALIVE, ads, duration};
use crate::common::{filter_state, tls};
use crate::http::mutation::HeaderAppendAction;
use crate::http::{mutation, route, rules};
use crate::upstream::cluster;
use crate::upstream::traffic_policy::apply_limits;
use crate::{http, telemetry};

/// The name of the listener.
pub(crate) const LISTENER: &str = "outbound";
/// The port to which outgoing connections of a pod are redirected.
pub(crate) const OUTBOUND_PORT: u16 = 15_001;
/// The value of `SO_PRIORITY` on connections from the sidecar to the application. The redirection
/// leaves them alone.
pub(crate) const TO_APPLICATION: u8 = 6;

/// The cluster for destinations that are no service of the mesh.
pub(crate) const PASSTHROUGH: &str = "passthrough";
/// The cluster with the application of the pod.
pub(crate) const APPLICATION: &str = "application";
/// The header with the original destination, for the route. It is never forwarded.
pub(crate) const DESTINATION_HEADER: &str = "x-isthmus-destination";
/// The original destination.
const DESTINATION: &str = "%DOWNSTREAM_LOCAL_ADDRESS%";
/// The name of the route configuration.
const ROUTES: &str = "outbound";
/// Largest body of a response that a rule defines, in bytes. The default is 4 KiB, and Envoy
/// rejects larger ones.
pub(crate) const MAX_RESPONSE: u32 = 64 * 1024;
/// How long Envoy waits for the cluster of a new destination.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Ports on which the server speaks first: FTP, SSH, SMTP, POP3, IMAP, MySQL, NATS. The list is
/// fixed, because Envoy replaces the listener if it changes, and closes all connections of the old
/// one.
pub(crate) const SERVER_FIRST: [u16; 9] = [21, 22, 25, 110, 143, 587, 3306, 4222, 33060];

/// The listener for connections of the application. `ports` are the services of the mesh, and
/// `pods` the ranges of its pods.
pub(crate) fn outbound(
    ports: &[(SocketAddr, ChainSelection)],
    pods: &BTreeSet<(IpAddr, u32)>,
    unknown: &Unknown,
    others: OutboundTrafficPolicy,
    ipv6: bool,
) -> lds::Listener {
    let of_hosts = [
        (!unknown.http.is_empty()).then(|| chain(external::HTTP, http_filters(external::SELECTOR))),
        (!unknown.tls.is_empty()).then(|| {
            chain(
                external::TLS,
                vec![external::to_cluster(external::TLS, TcpTimeouts::default())],
            )
        }),
    ];

    let of_services = [
        chain(destination::HTTP, http_filters(DESTINATION)),
        tcp_chain(destination::TCP, TcpTimeouts::default()),
        tcp_chain(destination::IMPORTED_TCP, TcpTimeouts::default()),
    ];

    lds::Listener {
        name: LISTENER.to_owned(),
        address: Some(any_address(OUTBOUND_PORT, ipv6)),
        listener_filters: vec![
            listener_filter("original_dst", &OriginalDst {}),
            lds::ListenerFilter {
                filter_disabled: Some(on_ports(&SERVER_FIRST)),
                ..listener_filter("http_inspector", &HttpInspector {})
            },
        ],
        listener_filters_timeout: Some(duration(HTTP_DETECTION)),
        continue_on_listener_filters_timeout: true,
        filter_chain_matcher: Some(destination::matcher(ports.iter().cloned(), pods, unknown)),
        filter_chains: of_services
            .into_iter()
            .chain(of_hosts.into_iter().flatten())
            .chain(unknown.chains.values().cloned())
            .collect(),
        default_filter_chain: Some(to_others(others)),
        traffic_direction: TrafficDirection::Outbound.into(),
        tcp_keepalive: Some(KEEPALIVE),
        ..lds::Listener::default()
    }
}

/// What happens to connections to unknown destinations.
pub(crate) fn to_others(policy: OutboundTrafficPolicy) -> lds::FilterChain {
    match policy {
        OutboundTrafficPolicy::AllowAny => chain(PASSTHROUGH, vec![forward(PASSTHROUGH, false)]),
        OutboundTrafficPolicy::RegistryOnly => chain(REFUSED, vec![refuse()]),
    }
}

/// The clusters that forward to the original destination.
pub(crate) fn clusters() -> [cds::Cluster; 2] {
    /// `SOL_SOCKET` and `SO_PRIORITY` on Linux.
    const OPTION: (i64, i64) = (1, 12);

    let priority = cluster::bind_option("SO_PRIORITY", OPTION, TO_APPLICATION.into());

    let cluster = |name: &str, upstream_bind_config| cds::Cluster {
        lb_policy: cds::cluster::LbPolicy::ClusterProvided.into(),
        connect_timeout: Some(duration(Duration::from_secs(10))),
        circuit_breakers: Some(cluster::disabled_circuit_breakers()),
        upstream_connection_options: Some(cluster::Liveness::Default.keepalive()),
        upstream_bind_config,
        typed_extension_protocol_options: cluster::protocol(
            AppProtocol::Undeclared,
            cluster::Path::Direct,
            &ConnectionLimits::default(),
        ),
        ..cluster::base(name.to_owned(), cds::cluster::DiscoveryType::OriginalDst)
    };

    let metadata = Some(telemetry::service_metadata(telemetry::PASSTHROUGH));
    [
        cds::Cluster {
            metadata,
            ..cluster(PASSTHROUGH, None)
        },
        cluster(APPLICATION, Some(priority)),
    ]
}

/// The cluster with the application, with the limits of a Sidecar resource.
pub(crate) fn application(limits: &ConnectionLimits) -> cds::Cluster {
    let [_, mut application] = clusters();
    apply_limits(
        limits,
        AppProtocol::Undeclared,
        cluster::Path::Direct,
        &mut application,
    );
    application
}

/// The routes of HTTP requests: a virtual host for each service with rules, and one for all others.
/// The original destination selects it, so the host of the request does not matter.
pub(crate) fn routes() -> rds::RouteConfiguration {
    rds::RouteConfiguration {
        name: ROUTES.to_owned(),
        vhds: Some(rds::Vhds {
            config_source: Some(ads()),
        }),
        vhost_header: DESTINATION_HEADER.to_owned(),
        request_headers_to_remove: vec![DESTINATION_HEADER.to_owned()],
        max_direct_response_body_size_bytes: Some(MAX_RESPONSE),
        ..rds::RouteConfiguration::default()
    }
}

/// The virtual host that forwards requests to their original destination.
pub(crate) fn default_host() -> rds::VirtualHost {
    let to_destination = ClusterSpecifier::ClusterHeader(DESTINATION_HEADER.to_owned());
    rds::VirtualHost {
        domains: vec!["*".to_owned()],
        ..route::forward_all(host_name("default"), to_destination, Some(&HashKey::Client))
    }
}

/// The name of a virtual host. The first part is what Envoy subscribes to.
pub(crate) fn host_name(name: &str) -> String {
    format!("{ROUTES}/{name}")
}

/// `selector` selects the virtual host.
fn http_filters(selector: &str) -> Vec<lds::Filter> {
    let destination = mutation::set(
        DESTINATION_HEADER,
        selector,
        HeaderAppendAction::OverwriteIfExistsOrAdd,
    );

    let manager = hcm::HttpConnectionManager {
        route_specifier: Some(http::rds(ROUTES)),
        ..http::manager(
            "outbound",
            vec![destination],
            rules::filters_by_route()
                .into_iter()
                .chain([await_cluster()])
                .collect(),
        )
    };

    vec![
        filter_state::client(),
        filter("envoy.filters.network.http_connection_manager", &manager),
    ]
}

/// Lets requests wait for a cluster that Envoy does not know yet.
pub(crate) fn await_cluster() -> hcm::HttpFilter {
    let odcds = OnDemandCds {
        source: Some(ads()),
        timeout: Some(duration(DISCOVERY_TIMEOUT)),
    };
    http::http_filter(
        "envoy.filters.http.on_demand",
        &OnDemand { odcds: Some(odcds) },
    )
}

/// Lets connections wait for a cluster that Envoy does not know yet.
pub(crate) fn await_tcp_cluster() -> tcp_proxy::OnDemand {
    tcp_proxy::OnDemand {
        odcds_config: Some(ads()),
        timeout: Some(duration(DISCOVERY_TIMEOUT)),
    }
}

/// The chain [`destination::TCP`] or [`destination::IMPORTED_TCP`]. With timeouts, its name
/// contains them.
pub(super) fn tcp_chain(base: &str, timeouts: TcpTimeouts) -> lds::FilterChain {
    // The filter state replaces the name of the cluster.
    let proxy = TcpProxy {
        on_demand: Some(await_tcp_cluster()),
        stat_prefix: "outbound".to_owned(),
        ..forward_to("none", true)
    };

    let alpn = if base == destination::IMPORTED_TCP {
        Some(filter_state::alpn(&tls::ALPN_UPSTREAM))
    } else {
        None
    };

    let filters = alpn.into_iter().chain([
        filter_state::client(),
        filter_state::cluster(DESTINATION),
        filter(
            "envoy.filters.network.tcp_proxy",
            &with_timeouts(proxy, timeouts),
        ),
    ]);

    let mut name = match [timeouts.idle, timeouts.max_duration]
        .map(|time| time.unwrap_or_default().as_nanos())
    {
        [0, 0] => base.to_owned(),
        [idle, max] => format!("{base}_idle_{idle}ns_max_{max}ns"),
    };

    // Envoy closes the connections of a chain that is removed.
    if let Some(key) = timeouts.while_active {
        name += &format!("_active_{key:x}");
    }
    chain(&name, filters.collect())
}

/// Matches connections to these ports, of which there must be at least two.
fn on_ports(ports: &[u16]) -> lds::ListenerFilterChainMatchPredicate {
    let predicate = |rule| lds::ListenerFilterChainMatchPredicate { rule: Some(rule) };
    let port = |port: &u16| {
        let start = i32::from(*port);
        predicate(PortRule::DestinationPortRange(Int32Range {
            start,
            end: start + 1,
        }))
    };

    predicate(PortRule::OrMatch(MatchSet {
        rules: ports.iter().map(port).collect(),
    }))
}
