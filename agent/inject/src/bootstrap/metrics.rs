//! The listener that Prometheus scrapes. It has all statistics of Envoy at one path, and the
//! standard metrics with those of the application at another.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    ADMIN, METRICS_PORT, application, filter, http_listener, lua, manager, static_cluster,
};
use crate::as_object;
use crate::scrape::{self, ScrapeTarget};

pub(super) const ALL_STATS: &str = "/stats/prometheus";
/// The statistics at [`scrape::PATH`]. All those of clusters would be thousands of series, so it
/// has only what the alerts need.
const FILTER: &str = r"^(istio|server|tracing|access_logs)\.|\.upstream_rq_(total|retry)$|^cluster\.telemetry/[^.]*\.upstream_rq_.xx";
/// The filter that gives the standard metrics their labels. The agent sends its script.
const LABELS: &str = "telemetry_labels";

pub(super) fn listener(targets: &[ScrapeTarget]) -> Value {
    let mut filters = Vec::new();
    if !targets.is_empty() {
        filters.push(discovered(scrape::ACCESS_FILTER, "rbac.v3.RBAC"));
        filters.push(merge_filter(targets));
    }
    filters.push(discovered(LABELS, "lua.v3.Lua"));

    let route = |path: &str, target: String| json!({ "match": { "path": path }, "route": { "cluster": ADMIN, "timeout": "0s", "prefix_rewrite": target } });
    let encode = |c: char| {
        if c.is_ascii_alphanumeric() {
            c.to_string()
        } else {
            format!("%{:02X}", u32::from(c))
        }
    };

    let selected: String = FILTER.chars().map(encode).collect();
    let routes = json!({ "virtual_hosts": [{
        "name": ADMIN,
        "domains": ["*"],
        // The scripts need the text format.
        "request_headers_to_remove": ["accept"],
        "routes": [route(ALL_STATS, ALL_STATS.to_owned()), route(scrape::PATH, format!("{ALL_STATS}?filter={selected}&"))],
    }] });

    let mut manager = manager(ADMIN, ALL_STATS, filters);
    as_object(&mut manager).insert("route_config".to_owned(), routes);
    with_buffer_limit(http_listener("metrics", METRICS_PORT, &manager))
}

/// A filter whose configuration the agent sends. The listener also serves the metrics of Envoy while
/// the agent is unreachable.
fn discovered(name: &str, message: &str) -> Value {
    let type_url = format!("type.googleapis.com/envoy.extensions.filters.http.{message}");
    json!({ "name": name, "config_discovery": {
        "config_source": { "ads": {}, "resource_api_version": "V3" },
        "type_urls": [type_url],
        "default_config": { "@type": type_url },
        "apply_default_config_without_warming": true,
    } })
}

fn merge_filter(targets: &[ScrapeTarget]) -> Value {
    let targets: String = targets
        .iter()
        .map(|ScrapeTarget { port, path }| format!("{{{port},{}}},", lua::quote(path)))
        .collect();

    let constants = format!("local PATH, TARGETS = '{}', {{{targets}}}", scrape::PATH);
    let script = lua::config(&constants, include_str!("merge_metrics.lua"));
    filter("envoy.filters.http.lua", "lua.v3.Lua", script)
}

/// Makes Envoy read, rewrite and send a page in small pieces. It would keep the memory of larger
/// buffers.
pub(super) fn with_buffer_limit(mut listener_or_cluster: Value) -> Value {
    as_object(&mut listener_or_cluster).insert(
        "per_connection_buffer_limit_bytes".to_owned(),
        (16 * 1024).into(),
    );
    listener_or_cluster
}

pub(super) fn clusters(targets: &[ScrapeTarget]) -> impl Iterator<Item = Value> {
    let ports: BTreeSet<u16> = targets.iter().map(|target| target.port).collect();
    ports.into_iter().map(|port| {
        let cluster = static_cluster(&format!("application_metrics_{port}"), "$(POD_IP)", port);
        application::with_protocol(cluster, "http_protocol_options")
    })
}
