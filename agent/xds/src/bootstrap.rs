//! The bootstrap configuration with which an Envoy connects to the agent.

use std::net::SocketAddr;

use federation_kit::grpc::LocalAddr;
use serde_json::{Value, json};

use super::node::{METADATA_KEY, NodeMeta};

/// The variant of the xDS protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum XdsProtocol {
    /// Responses contain only changes.
    Delta,
    /// State of the world.
    Sotw,
}

/// The settings of one Envoy.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    /// The node id. It names the Envoy in the agent's status.
    pub node_id: String,
    /// The cluster of the agent. Envoy uses it as its zone, so that its statistics name the cluster
    /// of each target.
    pub node_cluster: String,
    /// The settings for the agent.
    pub meta: NodeMeta,
    /// The address of the admin interface. With port 0, Envoy writes the address to the file of
    /// `--admin-address-path`.
    pub admin: SocketAddr,
    /// The address of the agent.
    pub agent: LocalAddr,
    /// The protocol variant.
    pub protocol: XdsProtocol,
}

/// Interval of the statistics for the agent. They are also the input of the health of traffic.
const STATS_INTERVAL: &str = "2s";
/// The name of the agent's cluster in Envoy.
pub(crate) const AGENT_CLUSTER: &str = "isthmus_agent";

/// Renders the configuration as JSON, for `envoy -c <file>.json`.
pub fn render(bootstrap: &Bootstrap) -> String {
    format!("{:#}", value(bootstrap))
}

fn value(bootstrap: &Bootstrap) -> Value {
    let agent = match &bootstrap.agent {
        LocalAddr::Unix(path) => json!({ "pipe": { "path": path } }),
        LocalAddr::Tcp(address) => socket(*address),
    };

    let api = match bootstrap.protocol {
        XdsProtocol::Delta => "DELTA_GRPC",
        XdsProtocol::Sotw => "GRPC",
    };
    let ads = json!({ "ads": {}, "resource_api_version": "V3" });
    let meta = serde_json::to_value(&bootstrap.meta).unwrap_or_default();
    let endpoint = json!({ "endpoint": { "address": agent } });

    json!({
        "node": {
            "id": bootstrap.node_id,
            "cluster": bootstrap.node_cluster,
            "locality": { "zone": bootstrap.node_cluster },
            "metadata": { METADATA_KEY: meta },
        },
        "layered_runtime": { "layers": [{
            "name": "limits",
            "static_layer": {
                // By default, Envoy rejects regular expressions with more than 100 instructions.
                // The agent limits their size.
                "re2.max_program_size.error_level": 100_000,
                // Policies decide before a TCP connection reaches the application.
                "envoy.reloadable_features.tcp_proxy_delay_route_selection": true,
                // Request limits for each client.
                "envoy.reloadable_features.enable_formatter_for_ratelimit_action_descriptor_value": true,
            },
        }] },
        "stats_flush_interval": STATS_INTERVAL,
        // Only for the series of open connections.
        "stats_eviction_interval": "30s",
        "stats_sinks": [{
            "name": "envoy.stat_sinks.metrics_service",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.config.metrics.v3.MetricsServiceConfig",
                "transport_api_version": "V3",
                "report_counters_as_deltas": true,
                "histogram_emit_mode": "SUMMARY",
                "grpc_service": { "envoy_grpc": { "cluster_name": AGENT_CLUSTER } },
            },
        }],
        "admin": { "address": socket(bootstrap.admin) },
        "dynamic_resources": {
            "ads_config": {
                "api_type": api,
                "transport_api_version": "V3",
                "set_node_on_first_message_only": true,
                // Envoy reconnects within seconds of an agent's restart. Until then it gets no
                // trust bundle updates.
                "grpc_services": [{ "envoy_grpc": {
                    "cluster_name": AGENT_CLUSTER,
                    "retry_policy": { "retry_back_off": { "base_interval": "0.2s", "max_interval": "5s" } },
                } }],
            },
            "cds_config": ads,
            "lds_config": ads,
        },
        "static_resources": {
            "clusters": [{
                "name": AGENT_CLUSTER,
                "type": "STATIC",
                "connect_timeout": "1s",
                "typed_extension_protocol_options": {
                    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
                        "explicit_http_config": {
                            // Detects an agent that disappeared without closing the connection.
                            "http2_protocol_options": {
                                "connection_keepalive": { "interval": "10s", "timeout": "5s" },
                            },
                        },
                    },
                },
                "load_assignment": {
                    "cluster_name": AGENT_CLUSTER,
                    "endpoints": [{ "lb_endpoints": [endpoint] }],
                },
            }],
        },
    })
}

fn socket(address: SocketAddr) -> Value {
    json!({ "socket_address": { "address": address.ip().to_string(), "port_value": address.port() } })
}
