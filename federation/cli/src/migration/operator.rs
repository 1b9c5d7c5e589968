//! Converts an IstioOperator to chart values.

use agent_inject::fields::Fields;
use agent_policy::ISTIO_ROOT;
use serde_json::{Value, json};

use super::pointer::Fields as _;
use super::{Installation, ambient, gateways, mesh_config};
use crate::json::{merged, without_nulls};

/// Fields that describe Istio's own images and components, and not the mesh.
const OF_ISTIO: &str = "/hub /tag /revision /components/base /components/pilot/enabled /values/base /values/defaultRevision \
    /values/revisionTags /values/global/hub /values/global/tag /values/global/variant /values/global/meshID /values/global/configValidation \
    /values/global/istioNamespace /values/global/platform /values/global/logging /values/global/logAsJson /values/global/defaultResources \
    /values/global/defaultPodDisruptionBudget /values/global/priorityClassName /values/global/proxy/holdApplicationUntilProxyStarts \
    /values/global/imagePullPolicy /values/telemetry/v2/enabled /values/ztunnel/resourceName /components/cni/namespace \
    /components/ztunnel/namespace";
/// The places with settings of the pods of these components, and such settings.
const COMPONENTS: &str = "/components/pilot/k8s /components/cni/k8s /components/ztunnel/k8s /values /values/pilot /values/cni /values/ztunnel";
const OF_COMPONENTS: &str = "affinity autoscaleEnabled autoscaleMax autoscaleMin cpu hpaSpec hub image logLevel memory nodeSelector \
    podAnnotations podDisruptionBudget podLabels priorityClassName replicaCount resources revision tag tolerations \
    topologySpreadConstraints variant";
/// Values whose default describes what Isthmus does.
const DEFAULTS: [(&str, &str); 7] = [
    ("/values/global/proxy/excludeIPRanges", ""),
    ("/values/global/proxy/excludeInboundPorts", ""),
    ("/values/global/proxy/excludeOutboundPorts", ""),
    ("/values/global/proxy/includeIPRanges", "*"),
    ("/values/global/proxy/includeInboundPorts", "*"),
    ("/values/global/proxy/includeOutboundPorts", ""),
    ("/values/sidecarInjectorWebhook/reinvocationPolicy", "Never"),
];
/// Each of them enables ambient mode.
const AMBIENT: &str = "/components/ztunnel/enabled /values/cni/ambient/enabled /values/env/PILOT_ENABLE_AMBIENT \
    /values/pilot/env/PILOT_ENABLE_AMBIENT /meshConfig/defaultConfig/proxyMetadata/ISTIO_META_ENABLE_HBONE \
    /values/meshConfig/defaultConfig/proxyMetadata/ISTIO_META_ENABLE_HBONE";
/// Each of them makes a DaemonSet redirect the connections of pods.
const CNI: &str = "/components/cni/enabled /values/cni/enabled /values/pilot/cni/enabled /values/istio_cni/enabled";
/// What to use for fields with these parts.
const INSTEAD: [(&str, &str); 8] = [
    (
        "_DNS_",
        "sidecars do not answer DNS queries, so add the hosts of ServiceEntries to CoreDNS",
    ),
    (
        "hpaSpec",
        "create a HorizontalPodAutoscaler for the Deployment",
    ),
    ("Gateways[", "run the gateway in a Deployment of your own"),
    ("tcpKeepalive", "set it in a DestinationRule"),
    ("discoverySelectors", "the agent reads all namespaces"),
    ("ampling", "set randomSamplingPercentage in a Telemetry"),
    ("IPRanges", "use the pod annotation"),
    ("boundPorts", "use the pod annotation"),
];

/// Returns what has no equivalent.
pub(super) fn convert(spec: Value, installation: &mut Installation) -> Vec<String> {
    let mut fields = Fields(spec);
    let namespace = fields
        .take("/namespace")
        .or_else(|| fields.take("/values/global/istioNamespace"))
        .unwrap_or_else(|| ISTIO_ROOT.to_owned());
    remove_needless(&mut fields);

    let is_demo = ["/profile", "/values/profile"]
        .iter()
        .any(|pointer| fields.0.text(pointer) == "demo");
    installation.samples_all_requests |= is_demo;

    let mut differences = profiles(&mut fields, &namespace, installation);
    if take_switches(&mut fields, AMBIENT) {
        ambient::enable(installation);
    }

    chart_values(&mut fields, installation);
    differences.extend(multi_cluster(&mut fields, installation));

    let [of_chart, own] = ["/values/meshConfig", "/meshConfig"]
        .map(|pointer| fields.take(pointer).unwrap_or_default());
    let written = merged([&of_chart, &own]);
    if written.text("/outboundTrafficPolicy/mode") == "REGISTRY_ONLY" {
        let detail = "addresses in the same range (/24, or /112 for IPv6) as a pod with a sidecar remain reachable, \
            and the pods of headless Services outside of these ranges need a ServiceEntry";
        differences.push(format!("meshConfig.outboundTrafficPolicy.mode: {detail}"));
    }

    let defaults =
        json!({"rootNamespace": namespace, "extensionProviders": is_demo.then(demo_providers)});
    let config = merged([&without_nulls(defaults), &written]);
    if written != json!({}) && !installation.mesh_configs.contains(&written) {
        installation.mesh_configs.push(written);
    }

    let rest = mesh_config::convert(config, installation)
        .into_iter()
        .map(|field| format!("meshConfig.{field}"));

    differences.extend(
        fields
            .rest()
            .into_iter()
            .chain(rest)
            .map(|field| describe(&field)),
    );

    differences.dedup();
    differences
}

/// Converts the values that have a direct equivalent in the chart.
fn chart_values(fields: &mut Fields, installation: &mut Installation) {
    installation.set(
        "ambient/cni/binDir",
        fields.take::<String>("/values/cni/cniBinDir"),
    );
    installation.set(
        "ambient/cni/confDir",
        fields.take::<String>("/values/cni/cniConfDir"),
    );

    installation.set("network", fields.take::<String>("/values/global/network"));
    installation.set(
        "clusterDomain",
        fields.take::<String>("/values/global/proxy/clusterDomain"),
    );
    installation.set(
        "sidecars/resources",
        fields.take::<Value>("/values/global/proxy/resources"),
    );

    if take_switches(fields, CNI) {
        installation.set("sidecars/capture", "node");
    }
    if fields.take("/values/telemetry/enabled") == Some(false) {
        installation.set("telemetry/defaultProviders/metrics", [""; 0]);
    }
}

/// Returns the steps that remain for the operator, if Istio spans several clusters.
fn multi_cluster(fields: &mut Fields, installation: &mut Installation) -> Option<String> {
    fields.take::<Value>("/values/global/multiCluster")?;
    installation.set("sidecars/clusterLocalFailover", true);

    let steps = "create a ServiceExport for each shared Service, \
                 and add the trust domains of the other clusters to sidecars.trustDomainAliases";
    Some(format!("values.global.multiCluster: {steps}"))
}

/// The providers of the profile `demo` that have an equivalent. A `meshConfig` with providers
/// replaces them.
fn demo_providers() -> Value {
    let at = |host: &str| json!({"service": format!("{host}.svc.cluster.local"), "port": 4_317});
    let collector = at("opentelemetry-collector.observability");
    json!([
        {"name": "otel", "envoyOtelAls": collector},
        {"name": "otel-tracing", "opentelemetry": collector},
        {"name": "jaeger", "opentelemetry": at("jaeger-collector.istio-system")},
    ])
}

fn remove_needless(fields: &mut Fields) {
    let of_components = COMPONENTS.split_whitespace().flat_map(|component| {
        OF_COMPONENTS
            .split_whitespace()
            .map(move |field| format!("{component}/{field}"))
    });

    for pointer in OF_ISTIO
        .split_whitespace()
        .map(str::to_owned)
        .chain(of_components)
    {
        fields.take::<Value>(&pointer);
    }

    for (pointer, default) in DEFAULTS {
        fields.accept(pointer, default);
    }

    fields.accept("/values/sidecarInjectorWebhook/rewriteAppHTTPProbe", true);
    fields.accept(
        "/values/sidecarInjectorWebhook/enableNamespacesByDefault",
        false,
    );
}

/// Only the profile of an IstioOperator has gateways. That in the values of a chart changes
/// defaults.
fn profiles(fields: &mut Fields, namespace: &str, installation: &mut Installation) -> Vec<String> {
    let mut differences = Vec::new();
    let of_operator = fields.take::<String>("/profile");
    if let Some(profile) = &of_operator {
        installation.set("ingress/istioClass", true);
        differences = gateways::of_operator(fields, profile, namespace, installation);
    }

    let of_chart = fields.take::<String>("/values/profile");
    for profile in of_operator.iter().chain(&of_chart) {
        match profile.as_str() {
            "" | "default" | "minimal" | "empty" => {}
            "demo" => installation.set("telemetry/defaultProviders/accessLogging", ["envoy"]),
            "ambient" | "openshift-ambient" => ambient::enable(installation),
            _ => differences.push(format!(
                "profile {profile} has no equivalent: each cluster gets an agent, and pods get sidecars"
            )),
        }
    }

    differences
}

/// Removes all of these fields. Returns whether one is true, also as the text of an environment
/// variable.
fn take_switches(fields: &mut Fields, pointers: &str) -> bool {
    let values: Vec<Value> = pointers
        .split_whitespace()
        .filter_map(|pointer| fields.take(pointer))
        .collect();
    values.contains(&json!(true)) || values.contains(&json!("true"))
}

fn describe(field: &str) -> String {
    let shown = field.split('.').take(4).collect::<Vec<_>>().join(".");
    let instead = INSTEAD
        .iter()
        .find(|(part, _)| field.contains(part))
        .map(|(_, instead)| format!(": {instead}"));
    format!("{shown} has no equivalent{}", instead.unwrap_or_default())
}
