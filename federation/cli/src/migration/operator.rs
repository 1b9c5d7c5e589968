//! Converts an IstioOperator to chart values.

use agent_inject::fields::Fields;
use agent_policy::ISTIO_ROOT;
use serde_json::{Value, json};

use super::{Installation, gateways, mesh_config};
use crate::json::{Fields as _, merged};

/// Fields that describe Istio's own images and components, and not the mesh.
const OF_ISTIO: [&str; 15] = [
    "/hub",
    "/tag",
    "/revision",
    "/components/base",
    "/components/pilot/enabled",
    "/components/pilot/k8s/resources",
    "/components/pilot/k8s/hpaSpec",
    "/values/defaultRevision",
    "/values/global/hub",
    "/values/global/tag",
    "/values/global/meshID",
    "/values/global/configValidation",
    "/values/global/istioNamespace",
    "/values/global/proxy/holdApplicationUntilProxyStarts",
    "/values/telemetry/v2/enabled",
];
/// What to use for fields with these parts.
const INSTEAD: [(&str, &str); 7] = [
    ("_DNS_", "sidecars do not answer DNS queries, so add the hosts of ServiceEntries to CoreDNS"),
    ("hpaSpec", "create a HorizontalPodAutoscaler for the Deployment"),
    ("Gateways[", "run the gateway in a Deployment of your own"),
    ("tcpKeepalive", "set it in a DestinationRule"),
    ("discoverySelectors", "the agent reads all namespaces"),
    ("ampling", "set randomSamplingPercentage in a Telemetry"),
    ("IPRanges", "use the pod annotation"),
];

/// The `spec` of an IstioOperator, or its equivalent for the values of Istio's chart and for its ConfigMap.
pub(super) fn spec(object: &Value) -> Option<Value> {
    let is_config = ["accessLogFile", "defaultConfig", "extensionProviders", "outboundTrafficPolicy"]
        .iter()
        .any(|key| object.get(key).is_some());
    match object.text("/kind") {
        "IstioOperator" => Some(merged([&json!({"profile": "default"}), object.at("/spec")])),
        "ConfigMap" if object.name().starts_with("istio") => Some(
            json!({"meshConfig": serde_saphyr::from_str::<Value>(object.at("/data/mesh").as_str()?).ok()?}),
        ),
        "" if object.get("meshConfig").is_some() => Some(json!({ "values": object })),
        "" if is_config => Some(json!({ "meshConfig": object })),
        _ => None,
    }
}

/// Returns what has no equivalent.
pub(super) fn convert(spec: Value, installation: &mut Installation) -> Vec<String> {
    let mut fields = Fields(spec);
    let namespace = fields
        .take("/namespace")
        .or_else(|| fields.take("/values/global/istioNamespace"))
        .unwrap_or_else(|| ISTIO_ROOT.to_owned());
    for pointer in OF_ISTIO {
        fields.take::<Value>(pointer);
    }
    let mut differences = Vec::new();
    if let Some(profile) = fields.take::<String>("/profile") {
        if !["default", "demo", "minimal", "empty"].contains(&profile.as_str()) {
            differences.push(format!(
                "profile {profile} has no equivalent: each cluster gets an agent, and pods get sidecars"
            ));
        }
        installation
            .set("telemetry/defaultProviders/accessLogging", (profile == "demo").then_some(["envoy"]));
        installation.set("ingress/istioClass", true);
        gateways::of_operator(&mut fields, &profile, &namespace, installation);
    }
    installation.set("network", fields.take::<String>("/values/global/network"));
    installation.set("clusterDomain", fields.take::<String>("/values/global/proxy/clusterDomain"));
    installation.set("sidecars/resources", fields.take::<Value>("/values/global/proxy/resources"));
    installation
        .set("sidecars/capture", (fields.take("/components/cni/enabled") == Some(true)).then_some("node"));
    installation.set(
        "telemetry/defaultProviders/metrics",
        (fields.take("/values/telemetry/enabled") == Some(false)).then_some([""; 0]),
    );
    if fields.take::<Value>("/values/global/multiCluster").is_some() {
        installation.set("sidecars/clusterLocalFailover", true);
        let steps = "create a ServiceExport for each shared Service, \
            and add the trust domains of the other clusters to sidecars.trustDomainAliases";
        differences.push(format!("values.global.multiCluster: {steps}"));
    }
    let [of_chart, own] =
        ["/values/meshConfig", "/meshConfig"].map(|pointer| fields.take(pointer).unwrap_or_default());
    let config = merged([&json!({"rootNamespace": namespace}), &of_chart, &own]);
    let rest =
        mesh_config::convert(config, installation).into_iter().map(|field| format!("meshConfig.{field}"));
    differences.extend(fields.rest().into_iter().chain(rest).map(|field| describe(&field)));
    differences.dedup();
    differences
}

fn describe(field: &str) -> String {
    let shown = field.split('.').take(4).collect::<Vec<_>>().join(".");
    let instead =
        INSTEAD.iter().find(|(part, _)| field.contains(part)).map(|(_, instead)| format!(": {instead}"));
    format!("{shown} has no equivalent{}", instead.unwrap_or_default())
}
