//! Clusters for the requests that Envoy itself sends to the application: probes and scrapes.

use serde_json::{Value, json};

use super::with;

/// Marks the connections of a cluster, so that the redirection leaves them alone.
pub(super) fn cluster(cluster: Value, priority: u8) -> Value {
    // `SOL_SOCKET` and `SO_PRIORITY` on Linux.
    let options = json!({ "socket_options": [{ "level": 1, "name": 12, "int_value": priority }] });
    with(cluster, "upstream_bind_config", options)
}

/// Each request has a new connection, as with a kubelet: a server can close an idle one just when
/// it is used again.
pub(super) fn with_protocol(cluster: Value, version: &str) -> Value {
    let options = json!({ "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "common_http_protocol_options": { "max_requests_per_connection": 1, "max_headers_count": 10_000 },
        "explicit_http_config": { version: {} },
    } });
    with(cluster, "typed_extension_protocol_options", options)
}
