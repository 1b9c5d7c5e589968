//! The listeners and clusters with which Envoy runs the probes of a pod. No policy protects these
//! listeners, so they send only the request of their probe.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::application::with_protocol;
use super::{filter, http_listener, lua, manager, static_cluster, with};
use crate::as_object;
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
                let scheme = if *tls { "https" } else { "http" };
                let constants = format!(
                    "local SCHEME, PORT, PATH = '{scheme}', {}, {}",
                    probe.target,
                    lua::quote(path)
                );

                let script = lua::config(&constants, SCRIPT);
                let mut manager = manager(
                    &name,
                    "/",
                    vec![filter("envoy.filters.http.lua", "lua.v3.Lua", script)],
                );

                // The script answers all requests, and a hook can take as long as the grace period
                // of its pod.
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
                    vec![filter(
                        "envoy.filters.http.health_check",
                        "health_check.v3.HealthCheck",
                        config,
                    )],
                )
            }
        };

        http_listener(&name, port, &manager)
    })
}

pub(super) fn clusters(probes: &[Probe]) -> impl Iterator<Item = Value> {
    let mut clusters = BTreeMap::new();
    for (probe, port) in probes.iter().zip(FIRST_PORT..) {
        let to_port = || static_cluster(&name(port), "$(POD_IP)", probe.target);

        match probe.check {
            Check::Http { .. } => clusters.extend(http_clusters()),
            Check::Grpc => clusters.extend([(
                name(port),
                with_protocol(to_port(), "http2_protocol_options"),
            )]),
            Check::Tcp { period_seconds } => clusters.extend([(
                name(port),
                with(to_port(), "health_checks", tcp_check(period_seconds)),
            )]),
        }
    }

    clusters.into_values()
}

/// A redirect can lead to another port or scheme, so the script names the address.
fn http_clusters() -> [(String, Value); 2] {
    let cluster = |name| {
        let cluster = json!({
            "name": name,
            "type": "ORIGINAL_DST",
            "lb_policy": "CLUSTER_PROVIDED",
            "original_dst_lb_config": { "use_http_header": true },
        });
        with_protocol(cluster, "http_protocol_options")
    };

    // Like kubelets, it accepts every certificate.
    let tls = json!({
        "name": "envoy.transport_sockets.tls",
        "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            "common_tls_context": { "tls_params": { "tls_maximum_protocol_version": "TLSv1_3" } },
        },
    });

    [
        (HTTP.to_owned(), cluster(HTTP)),
        (
            HTTPS.to_owned(),
            with(cluster(HTTPS), "transport_socket", tls),
        ),
    ]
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
