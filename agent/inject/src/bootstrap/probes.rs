//! The listeners and clusters with which Envoy runs the probes of a pod. No policy protects these listeners, so they send only the
//! request of their probe.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{filter, http_listener, manager, static_cluster};
use crate::as_object;
use crate::capture::TO_APPLICATION;
use crate::probes::{Check, FIRST_PORT, Probe};

/// Runs an HTTP probe, with the clusters below.
const SCRIPT: &str = include_str!("http_probe.lua");
const HTTP: &str = "probe_http";
const HTTPS: &str = "probe_https";

fn name(port: u16) -> String {
    format!("probe_{port}")
}

pub(super) fn listeners(probes: &[Probe]) -> impl Iterator<Item = Value> {
    probes.iter().zip(FIRST_PORT..).map(|(probe, port)| {
        let name = name(port);
        let manager = match &probe.check {
            Check::Http { path, tls } => {
                let script =
                    json!({ "default_source_code": { "inline_string": script(*tls, probe.target, path) } });
                let mut manager =
                    manager(&name, "/", vec![filter("envoy.filters.http.lua", "lua.v3.Lua", script)]);
                // The script answers all requests, and a hook can take as long as the grace period of its pod.
                as_object(&mut manager).extend([
                    ("route_config".to_owned(), json!({})),
                    ("stream_idle_timeout".to_owned(), json!("0s")),
                ]);
                manager
            }
            Check::Grpc => manager(&name, "/grpc.health.v1.Health/Check", Vec::new()),
            Check::Tcp { .. } => {
                let config = json!({
                    "pass_through_mode": false,
                    "cluster_min_healthy_percentages": { &name: { "value": 100 } },
                    "headers": [{ "name": ":path", "string_match": { "prefix": "/" } }],
                });
                manager(
                    &name,
                    "/",
                    vec![filter("envoy.filters.http.health_check", "health_check.v3.HealthCheck", config)],
                )
            }
        };
        http_listener(&name, port, &manager)
    })
}

/// The script without comments, because it is part of each pod.
fn script(tls: bool, port: u16, path: &str) -> String {
    // The path stays text, for Lua and for the variables of Kubernetes.
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || byte == b'/' {
            char::from(byte).to_string()
        } else {
            format!("\\{byte:03}")
        }
    };
    let path: String = path.bytes().map(escape).collect();
    let scheme = if tls { "https" } else { "http" };
    let code: Vec<&str> =
        SCRIPT.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("--")).collect();
    format!("local SCHEME, PORT, PATH = '{scheme}', {port}, '{path}' {}", code.join(" "))
}

pub(super) fn clusters(probes: &[Probe]) -> impl Iterator<Item = Value> {
    let mut clusters = BTreeMap::new();
    for (probe, port) in probes.iter().zip(FIRST_PORT..) {
        let application = |key, value| {
            (name(port), with(static_cluster(&name(port), "$(POD_IP)", probe.target), key, value))
        };
        match probe.check {
            Check::Http { .. } => clusters.extend(http_clusters()),
            Check::Grpc => clusters.extend([application(PROTOCOL, protocol("http2_protocol_options"))]),
            Check::Tcp { period_seconds } => {
                clusters.extend([application("health_checks", tcp_check(period_seconds))])
            }
        }
    }
    // `SOL_SOCKET` and `SO_PRIORITY` on Linux. The redirection leaves these connections alone.
    let priority = json!({ "socket_options": [{ "level": 1, "name": 12, "int_value": TO_APPLICATION }] });
    clusters.into_values().map(move |cluster| with(cluster, "upstream_bind_config", priority.clone()))
}

/// A redirect can lead to another port or scheme, so the script names the address.
fn http_clusters() -> [(String, Value); 2] {
    let cluster = |name| {
        json!({
            "name": name,
            "type": "ORIGINAL_DST",
            "lb_policy": "CLUSTER_PROVIDED",
            "original_dst_lb_config": { "use_http_header": true },
            PROTOCOL: protocol("http_protocol_options"),
        })
    };
    // Like kubelets, it accepts every certificate.
    let tls = json!({
        "name": "envoy.transport_sockets.tls",
        "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            "common_tls_context": { "tls_params": { "tls_maximum_protocol_version": "TLSv1_3" } },
        },
    });
    [(HTTP.to_owned(), cluster(HTTP)), (HTTPS.to_owned(), with(cluster(HTTPS), "transport_socket", tls))]
}

const PROTOCOL: &str = "typed_extension_protocol_options";

/// Each probe has a new connection, as with a kubelet: a server can close an idle one just when it is used again.
fn protocol(version: &str) -> Value {
    json!({ "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "common_http_protocol_options": { "max_requests_per_connection": 1, "max_headers_count": 10_000 },
        "explicit_http_config": { version: {} },
    } })
}

/// An open port gets as many connections as from a kubelet. A closed one is checked every second.
fn tcp_check(period_seconds: u64) -> Value {
    json!([{
        "timeout": "1s",
        "interval": "1s",
        "no_traffic_interval": "1s",
        "no_traffic_healthy_interval": format!("{period_seconds}s"),
        "unhealthy_threshold": 1,
        "healthy_threshold": 1,
        "tcp_health_check": {},
    }])
}

fn with(mut object: Value, key: &str, value: Value) -> Value {
    as_object(&mut object).insert(key.to_owned(), value);
    object
}
