//! The listeners for readiness, also at the ports and paths of Istio, which load balancers and
//! start scripts request.

use serde_json::{Value, json};

use super::{
    ADMIN, METRICS_PORT, Pod, READY_PORT, STATUS_PORT, http_listener, manager, metrics, socket,
    static_cluster, with, with_loopback,
};
use crate::scrape;

/// The cluster with the listener for metrics.
const METRICS: &str = "own_metrics";

pub(super) fn listeners(pod: &Pod, has_telemetry: bool) -> Vec<Value> {
    let forward = |path: &str, cluster: &str, target: &str| json!({ "match": { "path": path }, "route": { "cluster": cluster, "timeout": "0s", "prefix_rewrite": target } });

    let listener = |name: &str, port: u16, routes: &[Value]| {
        let routes =
            json!({ "virtual_hosts": [{ "name": ADMIN, "domains": ["*"], "routes": routes }] });
        http_listener(
            name,
            port,
            &with(manager(ADMIN, "/", Vec::new()), "route_config", routes),
        )
    };

    let ready = |routes: &[Value]| with_loopback(listener("ready", READY_PORT, routes), READY_PORT);
    let readiness = ["/ready", "/healthz/ready"].map(|path| forward(path, ADMIN, "/ready"));
    if !pod.has_status_port {
        return vec![ready(&readiness)];
    }

    let merged = if has_telemetry {
        scrape::PATH
    } else {
        metrics::ALL_STATS
    };

    // Kubernetes stops a sidecar after the other containers, so the request of a Job needs only an
    // answer.
    let quit = json!({
        "match": { "path": "/quitquitquit" },
        "direct_response": { "status": 200, "body": { "inline_string": "OK" } },
    });

    let all = [
        readiness.to_vec(),
        vec![forward(metrics::ALL_STATS, METRICS, merged), quit],
    ]
    .concat();

    let status = metrics::with_buffer_limit(listener("status", STATUS_PORT, &all));

    if pod.is_gateway {
        // A load balancer can publish the port for readiness, so it has no metrics.
        vec![ready(&readiness), with_loopback(status, STATUS_PORT)]
    } else {
        // The rules of the pod redirect the status port of its own address to the port for
        // readiness.
        vec![
            metrics::with_buffer_limit(ready(&all)),
            with(status, "address", socket("127.0.0.1", STATUS_PORT)),
        ]
    }
}

pub(super) fn cluster(pod: &Pod) -> Option<Value> {
    if pod.has_status_port {
        Some(metrics::with_buffer_limit(static_cluster(
            METRICS,
            "127.0.0.1",
            METRICS_PORT,
        )))
    } else {
        None
    }
}
