//! The configuration with which the Envoy of a pod starts.
//!
//! Kubernetes replaces `$(NAME)` by the value of an environment variable, so one text fits all
//! pods. Envoy sends the token of the pod's service account with each request to the agent, and
//! reads it again when Kubernetes renews it.

mod application;
mod lua;
mod metrics;
mod probes;
mod status;
mod telemetry;

use federation_model::TrustDomain;
use serde_json::{Value, json};

use crate::probes::Probe;
use crate::scrape::{self, ScrapeTarget};
use crate::{ClientAddress, Settings, as_object, capture, object};

/// The port of the readiness endpoint.
pub const READY_PORT: u16 = 15_021;
/// The port at which the proxies of Istio serve readiness and merged metrics.
pub const STATUS_PORT: u16 = 15_020;
/// The port of the Prometheus metrics.
pub const METRICS_PORT: u16 = 15_090;
/// The header with the token.
pub const TOKEN_HEADER: &str = "isthmus-token";
/// The directory with the token and the files of the ConfigMap.
pub const DIRECTORY: &str = "/var/run/secrets/isthmus";

/// How often the agent gets the statistics, for the health of traffic to other clusters.
const STATS_INTERVAL: &str = "5s";
/// The gRPC method that receives them.
const STATS_PATH: &str = "/envoy.service.metrics.v3.MetricsService/StreamMetrics";
/// How often Envoy reads the token and the CA certificates. Watches would need four of the 128
/// inotify instances that all Envoys of a node share by default.
const POLL_INTERVAL: &str = "5s";
/// Maximum number of open connections of an Envoy of a Gateway.
const MAX_CONNECTIONS: u32 = 20_000;
const AGENT: &str = "isthmus_agent";
const ADMIN: &str = "admin";
const ADMIN_PORT: u16 = 15_000;

/// Files for the ConfigMap with the CA certificates. Envoy reloads a file only if another file
/// refers to it.
///
/// `watched_directory` is for running pods whose bootstrap, from a release before 0.3, does not
/// poll these files. An Envoy that polls ignores it.
pub fn secret_files() -> [(&'static str, String); 2] {
    let file = |name: &str, field: &str, value: Value| {
        let secret = json!({
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
            "name": name,
            field: value,
        });
        json!({ "resources": [secret] }).to_string()
    };

    let path = |name: &str| json!({ "filename": format!("{DIRECTORY}/{name}") });
    let ca = json!({ "trusted_ca": path("ca.pem"), "watched_directory": { "path": DIRECTORY } });
    let token = json!({ "secret": path("token") });
    [
        ("ca.json", file("agent_ca", "validation_context", ca)),
        ("token.json", file("token", "generic_secret", token)),
    ]
}

/// What the configuration depends on in a pod.
#[derive(Debug, Default)]
pub struct Pod {
    /// Whether it belongs to an ingress gateway.
    pub is_gateway: bool,
    /// Whether Envoy listens on [`STATUS_PORT`].
    pub has_status_port: bool,
    /// Its probes and hooks.
    pub probes: Vec<Probe>,
    /// The secret that HTTP probes and hooks must send.
    pub probe_secret: String,
    /// Where its application serves metrics.
    pub scrape_targets: Vec<ScrapeTarget>,
    /// The name of its application in traces, without the namespace. Empty if no label has it.
    pub application: String,
    /// What its application sees as the address of clients.
    pub client_address: ClientAddress,
}

/// Renders the configuration as JSON.
pub fn render(settings: &Settings, pod: &Pod) -> String {
    let mut metadata = json!({ "pod_ips": "$(POD_IPS)" });
    if pod.is_gateway {
        as_object(&mut metadata).insert("gateway".to_owned(), true.into());
    }

    // The agent must send the first configuration before Envoy is ready, however long that takes.
    let ads = json!({ "ads": {}, "resource_api_version": "V3", "initial_fetch_timeout": "0s" });
    let grpc = json!({ "envoy_grpc": {
        "cluster_name": AGENT,
        "retry_policy": { "retry_back_off": { "base_interval": "0.2s", "max_interval": "5s" } },
    } });

    let mut bootstrap = json!({
        "node": {
            "id": "$(POD_NAME)",
            "cluster": settings.cluster,
            "locality": { "zone": settings.cluster },
            "metadata": { "isthmus": metadata },
        },
        "layered_runtime": { "layers": [{
            "name": "limits",
            "static_layer": runtime_flags(settings, pod.is_gateway),
        }] },
        // Most clusters of a sidecar are never used. Their traffic counters would need 23 KB each.
        "deferred_stat_options": { "enable_deferred_creation_stats": true },
        "stats_flush_interval": STATS_INTERVAL,
        // For the series of open connections.
        "stats_eviction_interval": "30s",
        "stats_sinks": [{
            "name": "envoy.stat_sinks.metrics_service",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.config.metrics.v3.MetricsServiceConfig",
                "transport_api_version": "V3",
                "report_counters_as_deltas": true,
                "histogram_emit_mode": "SUMMARY",
                "grpc_service": { "envoy_grpc": { "cluster_name": AGENT } },
            },
        }],
        "admin": { "address": socket("127.0.0.1", ADMIN_PORT) },
        "dynamic_resources": {
            "ads_config": {
                "api_type": "DELTA_GRPC",
                "transport_api_version": "V3",
                "set_node_on_first_message_only": true,
                "grpc_services": [grpc],
            },
            "cds_config": ads,
            "lds_config": ads,
        },
        "static_resources": {
            "listeners": static_listeners(settings, pod),
            "clusters": static_clusters(settings, pod),
        },
    });

    if pod.is_gateway {
        as_object(&mut bootstrap).insert("overload_manager".to_owned(), overload_manager());
    }
    if pod.client_address == ClientAddress::Original {
        let metadata = object(crate::object_value(&mut bootstrap, "node"), "metadata");
        metadata.insert("isthmus_original_source".to_owned(), true.into());
    }

    if !pod.scrape_targets.is_empty() {
        let metadata = object(crate::object_value(&mut bootstrap, "node"), "metadata");
        metadata.insert(
            scrape::NODE_KEY.to_owned(),
            scrape::to_text(&pod.scrape_targets).into(),
        );
    }

    if settings.telemetry {
        telemetry::enable(&mut bootstrap, &pod.application);
    }

    bootstrap.to_string()
}

fn static_listeners(settings: &Settings, pod: &Pod) -> Vec<Value> {
    let metrics = if settings.telemetry {
        metrics::listener(&pod.scrape_targets)
    } else {
        http_listener(
            "metrics",
            METRICS_PORT,
            &manager(ADMIN, metrics::ALL_STATS, Vec::new()),
        )
    };

    let mut listeners = status::listeners(pod, settings.telemetry);
    listeners.push(with_loopback(metrics, METRICS_PORT));
    listeners.extend(probes::listeners(&pod.probes, &pod.probe_secret));
    listeners
}

fn static_clusters(settings: &Settings, pod: &Pod) -> Vec<Value> {
    let admin = if settings.telemetry {
        metrics::with_buffer_limit(admin_cluster())
    } else {
        admin_cluster()
    };

    let mut clusters = vec![agent_cluster(settings), admin];

    let priority = capture::TO_APPLICATION_AS_PROBE;
    let to_application =
        probes::clusters(&pod.probes).chain(metrics::clusters(&pod.scrape_targets));
    clusters.extend(to_application.map(|cluster| application::cluster(cluster, priority)));
    clusters.extend(status::cluster(pod));
    clusters
}

fn runtime_flags(settings: &Settings, is_gateway: bool) -> Value {
    let mut flags = json!({
        // By default, Envoy rejects regular expressions with more than 100 instructions.
        // The agent limits their size.
        "re2.max_program_size.error_level": 100_000,
        // Policies decide before a TCP connection reaches the application.
        "envoy.reloadable_features.tcp_proxy_delay_route_selection": true,
        // By default, Envoy closes a connection on which half of 500 requests were canceled
        // early, as hedging clients do.
        "overload.premature_reset_total_stream_count": if is_gateway { 500 } else { u32::MAX },
        // Request limits for each client.
        "envoy.reloadable_features.enable_formatter_for_ratelimit_action_descriptor_value": true,
    });

    if settings.istio_semantics {
        // Envoy then removes the fragment before policies and routes see the path.
        as_object(&mut flags).insert(
            "envoy.reloadable_features.http_reject_path_with_fragment".to_owned(),
            false.into(),
        );
    }

    flags
}

fn overload_manager() -> Value {
    // Clients on the internet can open more connections than fit into memory.
    let limit = json!({
        "@type": "type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig",
        "max_active_downstream_connections": MAX_CONNECTIONS,
    });

    let monitor = json!({ "name": "envoy.resource_monitors.global_downstream_max_connections", "typed_config": limit });
    json!({ "resource_monitors": [monitor] })
}

fn agent_cluster(settings: &Settings) -> Value {
    let (host, port) = settings
        .agent
        .rsplit_once(':')
        .unwrap_or((&settings.agent, ""));
    let port = port.parse().unwrap_or(15_012);

    let from_file = |name: &str| {
        json!({ "resource_api_version": "V3", "path_config_source": {
            "path": format!("{DIRECTORY}/{name}.json"),
            "poll_interval": POLL_INTERVAL,
        } })
    };

    let token = json!({
        "name": "envoy.http.injected_credentials.generic",
        "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.http.injected_credentials.generic.v3.Generic",
            "credential": { "name": "token", "sds_config": from_file("token") },
            "header": TOKEN_HEADER,
        },
    });

    let stats_filter = lua::config(
        &format!("local PATH = '{STATS_PATH}'"),
        include_str!("bootstrap/filter_stats.lua"),
    );

    json!({
        "name": AGENT,
        "type": "STRICT_DNS",
        "connect_timeout": "5s",
        "respect_dns_ttl": true,
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
                "explicit_http_config": { "http2_protocol_options": {
                    "connection_keepalive": { "interval": "10s", "timeout": "5s" },
                } },
                "http_filters": [
                    filter("envoy.filters.http.credential_injector", "credential_injector.v3.CredentialInjector", json!({
                        "overwrite": true, "credential": token,
                    })),
                    filter("envoy.filters.http.lua", "lua.v3.Lua", stats_filter),
                    filter("envoy.filters.http.upstream_codec", "upstream_codec.v3.UpstreamCodec", json!({})),
                ],
            },
        },
        "transport_socket": {
            "name": "envoy.transport_sockets.tls",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
                "sni": host,
                "common_tls_context": {
                    "tls_params": { "tls_minimum_protocol_version": "TLSv1_3", "tls_maximum_protocol_version": "TLSv1_3" },
                    "alpn_protocols": ["h2"],
                    "combined_validation_context": {
                        "default_validation_context": {
                            "match_typed_subject_alt_names": [{
                                "san_type": "URI",
                                "matcher": { "exact": agent_id(&settings.trust_domain) },
                            }],
                        },
                        "validation_context_sds_secret_config": { "name": "agent_ca", "sds_config": from_file("ca") },
                    },
                },
            },
        },
        "load_assignment": { "cluster_name": AGENT, "endpoints": [{ "lb_endpoints": [endpoint(host, port)] }] },
    })
}

fn agent_id(trust_domain: &TrustDomain) -> String {
    format!("spiffe://{trust_domain}/isthmus/agent")
}

pub(crate) fn admin_cluster() -> Value {
    static_cluster(ADMIN, "127.0.0.1", ADMIN_PORT)
}

/// A connection manager that forwards requests for `path` to a cluster.
fn manager(cluster: &str, path: &str, mut filters: Vec<Value>) -> Value {
    filters.push(filter(
        "envoy.filters.http.router",
        "router.v3.Router",
        json!({}),
    ));

    json!({
        "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": cluster,
        "route_config": { "virtual_hosts": [{
            "name": cluster,
            "domains": ["*"],
            "routes": [{ "match": { "path": path }, "route": { "cluster": cluster, "timeout": "0s" } }],
        }] },
        "http_filters": filters,
    })
}

/// Listens on the address of the pod.
fn http_listener(name: &str, port: u16, manager: &Value) -> Value {
    let filter =
        json!({ "name": "envoy.filters.network.http_connection_manager", "typed_config": manager });
    json!({
        "name": name,
        "address": socket("$(POD_IP)", port),
        "ignore_global_conn_limit": true,
        "filter_chains": [{ "filters": [filter] }],
    })
}

/// `kubectl port-forward` connects to loopback. Pods with only an IPv6 address have 127.0.0.1 too,
/// whereas ::1 can be missing.
fn with_loopback(listener: Value, port: u16) -> Value {
    with(
        listener,
        "additional_addresses",
        json!([{ "address": socket("127.0.0.1", port) }]),
    )
}

fn filter(name: &str, message: &str, mut config: Value) -> Value {
    let message = format!("type.googleapis.com/envoy.extensions.filters.http.{message}");
    as_object(&mut config).insert("@type".to_owned(), json!(message));
    json!({ "name": name, "typed_config": config })
}

fn static_cluster(name: &str, address: &str, port: u16) -> Value {
    let endpoints = json!([{ "lb_endpoints": [endpoint(address, port)] }]);
    json!({ "name": name, "type": "STATIC", "load_assignment": { "cluster_name": name, "endpoints": endpoints } })
}

fn with(mut object: Value, key: &str, value: Value) -> Value {
    as_object(&mut object).insert(key.to_owned(), value);
    object
}

fn endpoint(host: &str, port: u16) -> Value {
    json!({ "endpoint": { "address": socket(host, port) } })
}

fn socket(address: &str, port: u16) -> Value {
    json!({ "socket_address": { "address": address, "port_value": port } })
}
