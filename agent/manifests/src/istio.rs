//! Recognizes objects of Istio that their kind alone does not describe.

use serde_json::Value;

/// The name of Istio's IngressClass and GatewayClass.
pub const CLASS: &str = "istio";
/// The message for an Ingress that Istio serves.
pub const INSTEAD_OF_INGRESS: &str =
    "no gateway serves an Ingress: use a Gateway with an HTTPRoute or a VirtualService";
pub(crate) const INSTEAD_OF_BUILT_IN_FILTER: &str =
    "the chart value telemetry.enabled provides Istio's standard metrics";

/// The filters that older releases of Istio add with EnvoyFilters.
const BUILT_IN_FILTERS: [&str; 2] = ["istio.stats", "istio.metadata_exchange"];
/// The labels that some of these releases add to the metrics there.
const STANDARD_DIMENSIONS: [&str; 2] = ["source_cluster", "destination_cluster"];

/// Whether an `apiVersion` or the name of a CRD belongs to Istio or to the Gateway API.
pub fn is_mesh_api(name: &str) -> bool {
    let group = name.split('/').next().unwrap_or_default();
    [
        ".istio.io",
        "gateway.networking.k8s.io",
        "gateway.networking.x-k8s.io",
    ]
    .iter()
    .any(|api| group.ends_with(api))
}

/// The class of an Ingress. As in Istio, the annotation takes precedence.
pub fn ingress_class(ingress: &Value) -> Option<&str> {
    [
        "/metadata/annotations/kubernetes.io~1ingress.class",
        "/spec/ingressClassName",
    ]
    .into_iter()
    .find_map(|pointer| ingress.pointer(pointer)?.as_str())
}

/// Whether an EnvoyFilter only adds Istio's filters for statistics and metadata exchange, with the
/// standard metrics.
pub(crate) fn is_built_in_filter(filter: &Value) -> bool {
    let patches = list(filter, "/spec/configPatches");
    !patches.is_empty() && patches.iter().all(adds_built_in_filter)
}

fn adds_built_in_filter(patch: &Value) -> bool {
    let is_built_in = |filter: &Value| {
        BUILT_IN_FILTERS.contains(&text(filter, "/name")) && !changes_metrics(filter)
    };
    let Some(value) = patch.pointer("/patch/value") else {
        return false;
    };

    match (text(patch, "/applyTo"), text(patch, "/patch/operation")) {
        ("CLUSTER", "MERGE") => {
            value.as_object().is_some_and(|fields| fields.len() == 1)
                && matches!(list(value, "/filters"), [filter] if is_built_in(filter))
        }
        (_, operation) => operation.starts_with("INSERT_") && is_built_in(value),
    }
}

/// The configuration of the statistics filter is in fields, or in a text with JSON.
fn changes_metrics(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            serde_json::from_str::<Value>(text).is_ok_and(|inner| changes_metrics(&inner))
        }
        Value::Array(items) => items.iter().any(changes_metrics),
        Value::Object(fields) => fields.iter().any(|(name, field)| match name.as_str() {
            "definitions" | "tags_to_remove" | "drop" => true,
            "dimensions" => {
                let mut labels = field.as_object().into_iter().flatten();
                labels.any(|(label, _)| !STANDARD_DIMENSIONS.contains(&label.as_str()))
            }
            _ => changes_metrics(field),
        }),
        _ => false,
    }
}

/// The text at a JSON pointer, or an empty one.
pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// The list at a JSON pointer, or an empty one.
pub(crate) fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value
        .pointer(pointer)
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default()
}
