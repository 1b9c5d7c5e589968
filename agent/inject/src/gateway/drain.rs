//! Drains the Envoy of an ingress gateway before its pod ends.
//!
//! Envoy exits at once on SIGTERM. It drains only after a POST to its admin interface, which no
//! other pod may reach, and its image has no HTTP client. So the hook runs a second Envoy, whose
//! health check is that request.

use k8s_openapi::api::core::v1::{ExecAction, LifecycleHandler};
use serde_json::json;

use crate::as_object;
use crate::bootstrap::admin_cluster;

/// How long a terminating pod serves. It still accepts connections, because load balancers need
/// time to send them elsewhere.
pub(super) const SECONDS: u32 = 30;

/// Makes Envoy close each HTTP connection after its next response. The hook runs until the grace
/// period ends.
pub(super) fn hook() -> LifecycleHandler {
    let check = json!({
        "timeout": "5s",
        "interval": "60s",
        "unhealthy_threshold": 1,
        "healthy_threshold": 1,
        "http_health_check": { "method": "POST", "path": "/drain_listeners?graceful&skip_exit" },
    });

    let mut admin = admin_cluster();
    as_object(&mut admin).insert("health_checks".to_owned(), json!([check]));

    let config = json!({ "static_resources": { "clusters": [admin] } }).to_string();
    let command = [
        "envoy",
        "--config-yaml",
        &config,
        "--concurrency",
        "1",
        "--disable-hot-restart",
        "--log-level",
        "error",
    ];

    let exec = ExecAction {
        command: Some(command.map(String::from).into()),
    };
    LifecycleHandler {
        exec: Some(exec),
        ..Default::default()
    }
}
