//! The listeners and clusters with which Envoy runs the probes of a pod. No policy protects these
//! listeners, so they send only the request of their probe.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::application::with_protocol;
use super::{filter, http_listener, lua, manager, static_cluster, with};
use crate::probes::{Check, FIRST_PORT, Probe, SECRET_HEADER};

/// Runs an HTTP probe, with the clusters below.
const SCRIPT: &str = include_str!("http_probe.lua");
const HTTP: &str = "probe_http";
const HTTPS: &str = "probe_https";

/// How often Envoy checks the port of a TCP probe while it is closed.
const CLOSED_PORT_INTERVAL: &str = "0.1s";
/// Each answer to a TCP probe waits this long, so that a closed port is checked again first.
/// Otherwise, a liveness probe right after the startup probe could restart a healthy container.
const TCP_ANSWER_DELAY: &str = "0.2s";

fn name(port: u16) -> String {
    format!("probe_{port}")
}

pub(super) fn listeners(probes: &[Probe], secret: &str) -> impl Iterator<Item = Value> {
    probes.iter().zip(FIRST_PORT..).map(move |(probe, port)| {
        let name = name(port);
        let handler = match &probe.check {
            Check::Http { path, tls } => {
                let scheme = if *tls { "https" } else { "http" };
                http_handler(&name, scheme, probe.target, path, secret)
            }
            Check::Grpc => grpc_handler(&name),
            Check::Tcp { .. } => tcp_handler(&name),
        };

        http_listener(&name, port, &handler)
    })
}

/// The script has the target of the probe as constants, so a client cannot choose another one.
fn http_handler(name: &str, scheme: &str, port: u16, path: &str, secret: &str) -> Value {
    let path = lua::quote(path);
    let constants = format!(
        "local SCHEME, PORT, PATH, HEADER, SECRET = '{scheme}', {port}, {path}, '{SECRET_HEADER}', '{secret}'"
    );
    let script = lua::config(&constants, SCRIPT);
    let script = filter("envoy.filters.http.lua", "lua.v3.Lua", script);

    // The script answers all requests, so there is no route. A hook can take as long as the grace
    // period of its pod.
    let handler = with(manager(name, "/", vec![script]), "route_config", json!({}));
    with(handler, "stream_idle_timeout", json!("0s"))
}

/// Its only route is the health check, so no other method of the application is reachable.
fn grpc_handler(name: &str) -> Value {
    manager(name, "/grpc.health.v1.Health/Check", Vec::new())
}

/// Answers each request with the result of [`tcp_check`], and forwards none.
fn tcp_handler(name: &str) -> Value {
    let delay = json!({
        "delay": { "fixed_delay": TCP_ANSWER_DELAY, "percentage": { "numerator": 100 } },
    });
    let delay = filter("envoy.filters.http.fault", "fault.v3.HTTPFault", delay);

    let config = json!({
        "pass_through_mode": false,
        "cluster_min_healthy_percentages": { name: { "value": 100 } },
        "headers": [{ "name": ":path", "string_match": { "prefix": "/" } }],
    });
    let health_check = filter(
        "envoy.filters.http.health_check",
        "health_check.v3.HealthCheck",
        config,
    );

    manager(name, "/", vec![delay, health_check])
}

/// The HTTP probes share their clusters, and each other probe has its own.
pub(super) fn clusters(probes: &[Probe]) -> impl Iterator<Item = Value> {
    let mut clusters = BTreeMap::new();
    for (probe, port) in probes.iter().zip(FIRST_PORT..) {
        let name = name(port);
        let application = static_cluster(&name, "$(POD_IP)", probe.target);

        match probe.check {
            Check::Http { .. } => clusters.extend(http_clusters()),
            Check::Grpc => {
                clusters.insert(name, with_protocol(application, "http2_protocol_options"));
            }
            Check::Tcp { period_seconds } => {
                let checked = with(application, "health_checks", tcp_check(period_seconds));
                clusters.insert(name, checked);
            }
        }
    }

    clusters.into_values()
}

fn http_clusters() -> [(String, Value); 2] {
    // Like kubelets, it accepts every certificate.
    let tls = json!({
        "name": "envoy.transport_sockets.tls",
        "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            "common_tls_context": { "tls_params": { "tls_maximum_protocol_version": "TLSv1_3" } },
        },
    });

    [
        (HTTP.to_owned(), http_cluster(HTTP)),
        (
            HTTPS.to_owned(),
            with(http_cluster(HTTPS), "transport_socket", tls),
        ),
    ]
}

/// A redirect can lead to another port or scheme, so the script names the address.
fn http_cluster(name: &str) -> Value {
    let cluster = json!({
        "name": name,
        "type": "ORIGINAL_DST",
        "lb_policy": "CLUSTER_PROVIDED",
        "original_dst_lb_config": { "use_http_header": true },
    });
    with_protocol(cluster, "http_protocol_options")
}

/// An open port gets as many connections as from a kubelet.
fn tcp_check(period_seconds: u64) -> Value {
    json!([{
        "timeout": "1s",
        "interval": CLOSED_PORT_INTERVAL,
        "no_traffic_interval": CLOSED_PORT_INTERVAL,
        "no_traffic_healthy_interval": format!("{period_seconds}s"),
        "unhealthy_threshold": 1,
        "healthy_threshold": 1,
        "tcp_health_check": {},
    }])
}
