//! CDS: the cluster of a service port. Each has an EDS resource of its own, because clusters that
//! share one can hang while warming (envoy#47302).

mod liveness;
mod path;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::HTTP_POOL_ALPN;
use agent_envoy_api::envoy::config::cluster::v3 as cds;
use agent_envoy_api::envoy::config::core::v3::{
    BindConfig, HttpProtocolOptions as CommonHttpProtocolOptions, KeepaliveSettings, SocketOption,
    socket_option,
};
use agent_envoy_api::envoy::extensions::upstreams::http::v3::{
    HttpProtocolOptions, http_protocol_options,
};
use agent_envoy_api::envoy::r#type::v3::Percent;
use agent_ir::PortEndpoints;
use agent_policy::ConnectionLimits;
use cds::cluster::{ClusterDiscoveryType, DiscoveryType, LbPolicy};
use federation_model::AppProtocol;
use http_protocol_options::UpstreamProtocolOptions::{
    ExplicitHttpConfig, UseDownstreamProtocolConfig,
};
use http_protocol_options::explicit_http_config::ProtocolConfig;

use super::endpoint;
use crate::common::messages::{address, ads, any, duration, struct_of};
use crate::common::tls;
use crate::http::{MAX_HEADERS, MAX_HEADERS_KB, http1_options, http2_options};

pub(crate) use self::liveness::Liveness;
pub(crate) use self::path::Path;

/// Minimum connect timeout, except where a short one speeds up a failover. A busy server needs a
/// retransmitted SYN, which takes 1 s, or some seconds for many TLS handshakes.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The window of an HTTP/2 stream from a distant cluster, in bytes. Linux has at most as much in
/// flight on a TCP connection by default.
const DISTANT_STREAM_WINDOW: u32 = 4 * 1024 * 1024;
/// Requests per HTTP/2 connection to a gateway, which selects one endpoint per connection. A new
/// connection can reach another endpoint, also a new one.
const MAX_HTTP2_REQUESTS: u32 = 50;
/// The same for HTTP/1.1, where parallel requests use several connections anyway.
const MAX_HTTP1_REQUESTS: u32 = 1_000;
/// With this ratio, Envoy opens the next HTTP/2 connection two requests before it is needed, so
/// that no request waits for the handshake.
const HTTP2_PRECONNECT_RATIO: f64 = 3.0;

/// The cluster `name` for a service port. `alpn` is offered with mTLS.
pub(crate) fn service(
    name: String,
    port: &PortEndpoints,
    path: Path,
    alpn: &[&str],
) -> cds::Cluster {
    let modes = tls::modes(port);
    let alpn: Vec<_> = alpn
        .iter()
        .copied()
        .chain(path.announces_pool().then_some(HTTP_POOL_ALPN))
        .collect();

    let mtls = |mode| tls::upstream(mode, &alpn);
    let can_fail_over = path.has_gateways() && has_alternative(port);
    let liveness = Liveness::new(port.app, path, can_fail_over);

    let connect_timeout = if can_fail_over {
        port.connect_timeout
    } else {
        port.connect_timeout.max(MIN_CONNECT_TIMEOUT)
    };

    let socket_match = |name: &str, socket| cds::cluster::TransportSocketMatch {
        name: name.to_owned(),
        r#match: Some(struct_of(tls::MATCH_KEY, name)),
        transport_socket: Some(socket),
    };
    let mut matches = vec![socket_match(tls::PLAIN, tls::plain())];

    // The first mode is the default socket. Envoy needs about 30 KB for each TLS socket, also for a
    // copy.
    matches.extend(
        modes
            .iter()
            .skip(1)
            .map(|(name, mode)| socket_match(name, mtls(mode))),
    );

    cds::Cluster {
        eds_cluster_config: Some(cds::cluster::EdsClusterConfig {
            eds_config: Some(ads()),
            ..cds::cluster::EdsClusterConfig::default()
        }),
        connect_timeout: Some(duration(connect_timeout)),
        transport_socket_matches: matches,
        // An endpoint without a match uses mTLS, never plaintext.
        transport_socket: modes.values().next().map(mtls),
        typed_extension_protocol_options: protocol(port.app, path, &ConnectionLimits::default()),
        preconnect_policy: (port.app == AppProtocol::Http2 && path.has_gateway_target()).then_some(
            cds::cluster::PreconnectPolicy {
                per_upstream_preconnect_ratio: Some(HTTP2_PRECONNECT_RATIO),
            },
        ),
        upstream_connection_options: Some(liveness.keepalive()),
        upstream_bind_config: liveness.user_timeout(),
        lb_policy: if port.sticky {
            LbPolicy::Maglev
        } else {
            LbPolicy::RoundRobin
        }
        .into(),
        outlier_detection: Some(default_outlier_detection()),
        circuit_breakers: Some(disabled_circuit_breakers()),
        common_lb_config: Some(cds::cluster::CommonLbConfig {
            // Ejected targets are used only if no priority has healthy ones. With the default of
            // 50%, Envoy would send requests to failed targets while healthy ones remain.
            healthy_panic_threshold: Some(Percent { value: 1.0 }),
            // By default, Envoy delays a second change of weights by one second.
            update_merge_window: Some(duration(Duration::ZERO)),
            ..cds::cluster::CommonLbConfig::default()
        }),
        // Removes endpoints at once, even if they are healthy.
        ignore_health_on_host_removal: true,
        ..base(name, DiscoveryType::Eds)
    }
}

/// Whether a target has another address or gateway than the first. The listed endpoints of a
/// cluster share their gateways, so their number does not count, and does not change the cluster.
fn has_alternative(port: &PortEndpoints) -> bool {
    let mut addresses = port.endpoints().flat_map(|endpoint| {
        endpoint
            .addresses()
            .iter()
            .map(|address| (&endpoint.cluster, address))
    });

    addresses
        .next()
        .is_some_and(|first| addresses.any(|other| other != first))
}

/// A cluster with Envoy's defaults.
pub(crate) fn base(name: String, discovery: DiscoveryType) -> cds::Cluster {
    let cluster_discovery_type = Some(ClusterDiscoveryType::Type(discovery.into()));
    cds::Cluster {
        name,
        cluster_discovery_type,
        ..cds::Cluster::default()
    }
}

/// A static cluster with one endpoint.
pub(crate) fn single_endpoint(name: String, to: SocketAddr) -> cds::Cluster {
    cds::Cluster {
        load_assignment: Some(endpoint::inline(
            name.clone(),
            vec![endpoint::at(address(to))],
        )),
        circuit_breakers: Some(disabled_circuit_breakers()),
        ..base(name, DiscoveryType::Static)
    }
}

/// Removes Envoy's default limits of 3 parallel retries and 1,024 pending requests. When a gateway
/// fails, all of its requests are retried at once; with the limits, some would fail although
/// another target has capacity.
pub(crate) fn disabled_circuit_breakers() -> cds::CircuitBreakers {
    circuit_breakers(&ConnectionLimits::default())
}

pub(crate) fn circuit_breakers(limits: &ConnectionLimits) -> cds::CircuitBreakers {
    let or_unlimited = |limit: Option<u32>| Some(limit.unwrap_or(u32::MAX));
    let thresholds = cds::circuit_breakers::Thresholds {
        max_connections: or_unlimited(limits.connections),
        max_pending_requests: or_unlimited(limits.pending_requests),
        max_requests: or_unlimited(limits.requests),
        max_retries: or_unlimited(limits.retries),
        ..cds::circuit_breakers::Thresholds::default()
    };

    cds::CircuitBreakers {
        thresholds: vec![thresholds],
        ..cds::CircuitBreakers::default()
    }
}

/// Ejects a target only if it cannot be reached. HTTP errors count only with a DestinationRule.
pub(crate) fn default_outlier_detection() -> cds::OutlierDetection {
    cds::OutlierDetection {
        split_external_local_origin_errors: true,
        consecutive_local_origin_failure: Some(2),
        enforcing_consecutive_local_origin_failure: Some(100),
        enforcing_consecutive_5xx: Some(0),
        enforcing_consecutive_gateway_failure: Some(0),
        enforcing_success_rate: Some(0),
        enforcing_local_origin_success_rate: Some(0),
        interval: Some(duration(Duration::from_secs(1))),
        base_ejection_time: Some(duration(Duration::from_secs(5))),
        max_ejection_time: Some(duration(Duration::from_secs(30))),
        max_ejection_percent: Some(100),
        ..cds::OutlierDetection::default()
    }
}

/// Sets one option on upstream sockets.
pub(crate) fn bind_option(description: &str, (level, name): (i64, i64), value: i64) -> BindConfig {
    let value = Some(socket_option::Value::IntValue(value));
    let option = SocketOption {
        description: description.to_owned(),
        level,
        name,
        value,
    };

    BindConfig {
        socket_options: vec![option],
    }
}

/// The options of a port that may serve HTTP.
pub(crate) fn protocol(
    app: AppProtocol,
    path: Path,
    limits: &ConnectionLimits,
) -> BTreeMap<String, prost_types::Any> {
    let http1 = http1_options();
    let mut http2 = http2_options();
    http2.max_concurrent_streams = limits.concurrent_streams;

    if app == AppProtocol::Http2 {
        http2.connection_keepalive = limits.pings.map(|pings| KeepaliveSettings {
            interval: Some(duration(pings.interval)),
            timeout: Some(duration(pings.timeout)),
        });
    }

    if path.is_distant() {
        http2.initial_stream_window_size = Some(DISTANT_STREAM_WINDOW);
    }

    let explicit = |protocol| {
        ExplicitHttpConfig(http_protocol_options::ExplicitHttpConfig {
            protocol_config: Some(protocol),
        })
    };

    let protocol = match app {
        AppProtocol::Tcp => return BTreeMap::new(),
        AppProtocol::Http => explicit(ProtocolConfig::HttpProtocolOptions(http1)),
        AppProtocol::Http2 => explicit(ProtocolConfig::Http2ProtocolOptions(http2)),
        AppProtocol::Undeclared => {
            UseDownstreamProtocolConfig(http_protocol_options::UseDownstreamHttpConfig {
                http_protocol_options: Some(http1),
                http2_protocol_options: Some(http2),
            })
        }
    };

    let max_requests = match app {
        AppProtocol::Http2 => MAX_HTTP2_REQUESTS,
        _ => MAX_HTTP1_REQUESTS,
    };

    let max_requests = if path.has_gateway_target() {
        Some(max_requests)
    } else {
        None
    };

    let idle_timeout = if app == AppProtocol::Http2 {
        None
    } else {
        Some(path.http1_idle_timeout())
    };

    let options = HttpProtocolOptions {
        common_http_protocol_options: Some(CommonHttpProtocolOptions {
            idle_timeout: limits.idle_timeout.or(idle_timeout).map(duration),
            max_requests_per_connection: limits.requests_per_connection.or(max_requests),
            max_connection_duration: path
                .max_connection_duration()
                .into_iter()
                .chain(limits.max_duration)
                .min()
                .map(duration),
            max_headers_count: Some(MAX_HEADERS),
            max_response_headers_kb: Some(MAX_HEADERS_KB),
            ..CommonHttpProtocolOptions::default()
        }),
        upstream_protocol_options: Some(protocol),
        ..HttpProtocolOptions::default()
    };

    [(
        "envoy.extensions.upstreams.http.v3.HttpProtocolOptions".to_owned(),
        any(&options),
    )]
    .into()
}
