//! The settings for telemetry that only the bootstrap can have.

use serde_json::{Value, json};

use crate::{as_object, object};

/// A series expires after one or two of these intervals without a change.
const SERIES_EXPIRY: &str = "900s";
/// Number of spans in a request to a collector. Envoy's default is 5. Fewer are sent after 5 s.
const SPAN_BATCH: u32 = 64;

/// Tells the agent that this Envoy can have telemetry. `application` names it in Zipkin's spans.
pub(super) fn enable(bootstrap: &mut Value, application: &str) {
    // Kubernetes must not find variables in a label.
    let is_usable = !application.is_empty() && !application.contains('$');
    let service = format!(
        "{}.$(POD_NAMESPACE)",
        if is_usable {
            application
        } else {
            "$(SERVICE_ACCOUNT)"
        }
    );

    object(bootstrap, "node").insert("cluster".to_owned(), service.into());
    as_object(bootstrap).insert("stats_eviction_interval".to_owned(), SERIES_EXPIRY.into());

    let additions = [
        ("/node/metadata", "isthmus_telemetry", json!(true)),
        (
            "/layered_runtime/layers/0/static_layer",
            "tracing.opentelemetry.min_flush_spans",
            json!(SPAN_BATCH),
        ),
        (
            "/layered_runtime/layers/0/static_layer",
            "tracing.zipkin.min_flush_spans",
            json!(SPAN_BATCH),
        ),
    ];

    for (section, key, value) in additions {
        if let Some(section) = bootstrap.pointer_mut(section) {
            as_object(section).insert(key.to_owned(), value);
        }
    }
}
