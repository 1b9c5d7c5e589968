//! Istio's labels and annotations, for pods that come from Istio.

mod proxy_config;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

pub use self::proxy_config::{ProxyConfig, Topology};
use crate::ClientAddress;
use crate::options::{
    Annotations, CPU, CPU_LIMIT, EXCLUDE_INBOUND_PORTS, EXCLUDE_OUTBOUND_IPS,
    EXCLUDE_OUTBOUND_PORTS, INCLUDE_INBOUND_PORTS, INCLUDE_OUTBOUND_IPS, InvalidAnnotation, MEMORY,
    MEMORY_LIMIT, MERGE_METRICS, PodOptions, invalid,
};

/// The label or annotation with which a pod declines a sidecar (`false`).
pub(crate) const INJECT: &str = "sidecar.istio.io/inject";

const TEMPLATES: &str = "inject.istio.io/templates";
const INTERCEPTION_MODE: &str = "sidecar.istio.io/interceptionMode";
/// The mode in which the application sees the address of its client.
const TPROXY: &str = "TPROXY";
const LOG_LEVEL: &str = "sidecar.istio.io/logLevel";
const VOLUMES: &str = "sidecar.istio.io/userVolume";
const MOUNTS: &str = "sidecar.istio.io/userVolumeMount";
const LOG_LEVELS: [&str; 8] = [
    "trace", "debug", "info", "warn", "warning", "error", "critical", "off",
];
/// Values that describe what Isthmus does.
const DEFAULTS: [(&str, &str); 6] = [
    (TEMPLATES, "sidecar"),
    (TEMPLATES, "gateway"),
    ("sidecar.istio.io/rewriteAppHTTPProbers", "true"),
    (INTERCEPTION_MODE, "REDIRECT"),
    (INTERCEPTION_MODE, TPROXY),
    ("sidecar.istio.io/nativeSidecar", "true"),
];

/// Names with the same meaning: Istio's and ours.
const NAMES: [(&str, &str); 10] = [
    ("prometheus.istio.io/merge-metrics", MERGE_METRICS),
    (
        "traffic.sidecar.istio.io/excludeOutboundPorts",
        EXCLUDE_OUTBOUND_PORTS,
    ),
    (
        "traffic.sidecar.istio.io/excludeOutboundIPRanges",
        EXCLUDE_OUTBOUND_IPS,
    ),
    (
        "traffic.sidecar.istio.io/includeOutboundIPRanges",
        INCLUDE_OUTBOUND_IPS,
    ),
    (
        "traffic.sidecar.istio.io/excludeInboundPorts",
        EXCLUDE_INBOUND_PORTS,
    ),
    (
        "traffic.sidecar.istio.io/includeInboundPorts",
        INCLUDE_INBOUND_PORTS,
    ),
    ("sidecar.istio.io/proxyCPU", CPU),
    ("sidecar.istio.io/proxyCPULimit", CPU_LIMIT),
    ("sidecar.istio.io/proxyMemory", MEMORY),
    ("sidecar.istio.io/proxyMemoryLimit", MEMORY_LIMIT),
];

/// Istio's annotations under our names. Those that the pod also has under our names are left out.
pub(crate) fn translate(annotations: &Annotations) -> Annotations {
    let translated = NAMES
        .iter()
        .filter(|(_, ours)| !annotations.contains_key(*ours));
    translated
        .filter_map(|(istio, ours)| Some(((*ours).to_owned(), annotations.get(*istio)?.clone())))
        .collect()
}

/// Istio's name for one of our annotations.
pub(crate) fn name_of(annotation: &'static str) -> &'static str {
    NAMES
        .iter()
        .find(|(_, ours)| *ours == annotation)
        .map_or(annotation, |(istio, _)| istio)
}

/// Whether the pod is a gateway whose container the injection completes.
pub fn is_gateway(annotations: &Annotations) -> bool {
    annotations
        .get(TEMPLATES)
        .is_some_and(|names| names.split(',').any(|name| name.trim() == "gateway"))
}

/// Adds the options that have no annotation of ours.
pub(crate) fn add_options(
    annotations: &Annotations,
    options: &mut PodOptions,
) -> Result<(), InvalidAnnotation> {
    options.concurrency = ProxyConfig::from_annotations(annotations)?.concurrency;
    options.log_level = annotations.get(LOG_LEVEL).cloned();

    if let Some(level) = options
        .log_level
        .as_deref()
        .filter(|level| !LOG_LEVELS.contains(level))
    {
        return Err(invalid(LOG_LEVEL, level, "a log level of Envoy"));
    }

    if annotations
        .get(INTERCEPTION_MODE)
        .is_some_and(|mode| mode == TPROXY)
    {
        options
            .client_address
            .get_or_insert(ClientAddress::Original);
    }

    options.volumes = named_objects(annotations, VOLUMES)?;
    options.mounts = named_objects(annotations, MOUNTS)?;
    Ok(())
}

/// A list of objects, or a map from their names.
fn named_objects(
    annotations: &Annotations,
    annotation: &'static str,
) -> Result<Vec<Value>, InvalidAnnotation> {
    let Some(text) = annotations.get(annotation) else {
        return Ok(Vec::new());
    };

    let named = |(name, mut fields): (String, Map<String, Value>)| {
        fields.entry("name").or_insert_with(|| name.into());
        fields.into()
    };
    let from_map = serde_json::from_str::<BTreeMap<_, _>>(text)
        .map(|map| map.into_iter().map(named).collect());
    from_map
        .or_else(|_| serde_json::from_str(text))
        .map_err(|_| invalid(annotation, text, "a JSON map or list"))
}

/// Istio's annotations that have no effect, and such fields in them.
pub fn unsupported(annotations: &Annotations) -> Vec<String> {
    let known = [
        INJECT,
        LOG_LEVEL,
        VOLUMES,
        MOUNTS,
        proxy_config::ANNOTATION,
        "sidecar.istio.io/status",
    ];

    let known: Vec<_> = NAMES.iter().map(|(name, _)| *name).chain(known).collect();
    let unknown = annotations.iter().filter(|(name, value)| {
        name.contains(".istio.io/")
            && !known.contains(&name.as_str())
            && !DEFAULTS.contains(&(name, value))
    });

    let fields = ProxyConfig::from_annotations(annotations)
        .unwrap_or_default()
        .unsupported
        .into_iter();

    unknown
        .map(|(name, _)| name.clone())
        .chain(fields.map(|field| format!("{field} in {}", proxy_config::ANNOTATION)))
        .collect()
}
