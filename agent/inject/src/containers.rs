//! The containers and the volume of the sidecar.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::options::{PodOptions, amount};
use crate::probes::Probe;
use crate::{PROXY_USER, Settings, bootstrap, capture};

/// The name of the container with Envoy.
pub(crate) const PROXY: &str = "isthmus-proxy";
/// The name of the init container that redirects connections.
pub(crate) const CAPTURE: &str = "isthmus-capture";
const VOLUME: &str = "isthmus-identity";
/// Threads of Envoy. The default is one per core of the node.
const CONCURRENCY: &str = "2";

/// Redirects the connections of the pod, and exits.
pub(crate) fn capture(image: &str, options: &PodOptions) -> Value {
    json!({
        "name": CAPTURE,
        "image": image,
        "command": ["nft"],
        "args": [capture::rules(options)],
        "resources": { "requests": { "cpu": "10m", "memory": "16Mi" }, "limits": { "cpu": "1", "memory": "64Mi" } },
        "securityContext": {
            "runAsUser": 0,
            "runAsGroup": 0,
            "runAsNonRoot": false,
            "readOnlyRootFilesystem": true,
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"], "add": ["NET_ADMIN"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    })
}

/// Envoy as a sidecar, or for a Gateway. A sidecar starts before all other containers, and stops after them (`restartPolicy: Always`).
pub(crate) fn proxy(settings: &Settings, options: &PodOptions, probes: &[Probe], is_gateway: bool) -> Value {
    let field =
        |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } });
    let probe = |port: u16, period: u32, failures: u32| {
        json!({
            "httpGet": { "path": "/ready", "port": port },
            "periodSeconds": period,
            "timeoutSeconds": 3,
            "failureThreshold": failures,
        })
    };
    let started_port = if is_gateway { bootstrap::READY_PORT } else { capture::STARTED_PORT };
    json!({
        "name": PROXY,
        "image": settings.proxy_image,
        "restartPolicy": "Always",
        "command": ["envoy"],
        "args": [
            "--config-yaml", bootstrap::render(settings, probes, is_gateway),
            "--concurrency", CONCURRENCY,
            "--disable-hot-restart",
            // Only for connections that must end, such as those of revoked identities. The default is 10 minutes.
            "--drain-time-s", "5",
            "--log-level", "warning",
            // It warns about stable parts of the API that are marked as unfinished.
            "--component-log-level", "misc:error",
        ],
        "env": [field("POD_NAME", "metadata.name"), field("POD_IP", "status.podIP"), field("POD_IPS", "status.podIPs")],
        "ports": [{ "name": "isthmus-metrics", "containerPort": bootstrap::METRICS_PORT }],
        // The other containers start when Envoy has its first configuration, and connections are redirected.
        "startupProbe": probe(started_port, 1, 600),
        // A hung Envoy takes its pod out of the Services, and is restarted after a minute.
        "readinessProbe": probe(bootstrap::READY_PORT, 2, 4),
        "livenessProbe": probe(bootstrap::READY_PORT, 10, 6),
        "resources": resources(options),
        "securityContext": {
            "runAsUser": PROXY_USER,
            "runAsGroup": PROXY_USER,
            "runAsNonRoot": true,
            "readOnlyRootFilesystem": true,
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
        "volumeMounts": [{ "name": VOLUME, "mountPath": bootstrap::DIRECTORY, "readOnly": true }],
    })
}

/// The defaults, and what the pod overrides. All are set, because the quota of a namespace can require it. A default gives way
/// if the request would be larger than the limit, which Kubernetes rejects.
fn resources(options: &PodOptions) -> Value {
    let (mut requests, mut limits) = (BTreeMap::new(), BTreeMap::new());
    for (name, default_request, default_limit) in [("cpu", "10m", "2"), ("memory", "48Mi", "512Mi")] {
        let (request, limit) = (options.requests.get(name), options.limits.get(name));
        let (request, limit) = (request.map(String::as_str), limit.map(String::as_str));
        let exceeds = |request, limit| amount(request) > amount(limit);
        let default_request =
            limit.filter(|limit| exceeds(default_request, limit)).unwrap_or(default_request);
        let default_limit =
            request.filter(|request| exceeds(request, default_limit)).unwrap_or(default_limit);
        requests.insert(name, request.unwrap_or(default_request));
        limits.insert(name, limit.unwrap_or(default_limit));
    }
    json!({ "requests": requests, "limits": limits })
}

/// The token that proves the pod's service account, and the CA certificates for the agent.
pub(crate) fn volume(settings: &Settings) -> Value {
    let token = json!({ "path": "token", "audience": "isthmus-agent", "expirationSeconds": 3600 });
    json!({
        "name": VOLUME,
        // Readable by Envoy, which does not run as the pod's user.
        "projected": { "defaultMode": 0o444, "sources": [
            { "serviceAccountToken": token },
            { "configMap": { "name": settings.ca_config_map } },
        ] },
    })
}
