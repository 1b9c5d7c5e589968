//! Converts the gateways that Istio installs to the chart value `ingress.gateways`.

use agent_inject::fields::Fields;
use agent_inject::istio::ProxyConfig;
use serde_json::{Value, json};

use super::Installation;
use crate::json::{Fields as _, merged, without_nulls};

/// The ports of the Services of Istio's gateways: the name, the port, and that of the pods.
const STATUS_PORT: (&str, u16, u16) = ("status-port", 15_021, 15_021);
const WEB_PORTS: [(&str, u16, u16); 2] = [("http2", 80, 8_080), ("https", 443, 8_443)];
const DEMO_PORTS: [(&str, u16, u16); 2] = [("tcp", 31_400, 31_400), ("tls", 15_443, 15_443)];
/// The fields in the `spec` of a Service that Istio's charts have as values with the same name.
const SERVICE_VALUES: [&str; 5] = [
    "type",
    "ports",
    "loadBalancerIP",
    "loadBalancerSourceRanges",
    "externalTrafficPolicy",
];

const OWN_DEPLOYMENT: &str = "run the gateway in a Deployment of your own";

/// The gateways of a profile and of `components`. Returns what their Services lose.
pub(super) fn of_operator(
    fields: &mut Fields,
    profile: &str,
    namespace: &str,
    installation: &mut Installation,
) -> Vec<String> {
    remove_defaults(installation);
    let is_demo = profile == "demo" || fields.0.text("/values/profile") == "demo";
    let demo = if is_demo { DEMO_PORTS.as_slice() } else { &[] };
    let ingress_ports = [[STATUS_PORT].as_slice(), &WEB_PORTS, demo].concat();
    let has_ingress = matches!(
        profile,
        "default" | "demo" | "openshift" | "preview" | "stable"
    );
    let mut differences = Vec::new();

    for (role, is_in_profile, service_type, ports) in [
        ("ingress", has_ingress, None, ingress_ports),
        (
            "egress",
            profile == "demo",
            Some("ClusterIP"),
            WEB_PORTS.to_vec(),
        ),
    ] {
        let list = format!("/components/{role}Gateways");
        let default_name = format!("istio-{role}gateway");
        let listed = fields.0.list(&list);

        // The gateway of the profile has no fields.
        let count = listed.len()
            + usize::from(
                !listed
                    .iter()
                    .any(|gateway| gateway.text("/name") == default_name),
            );

        let value = |field: &str| format!("/values/gateways/{default_name}/{field}");
        let ports = ports
            .iter()
            .map(|(name, port, target)| json!({"name": name, "port": port, "targetPort": target}));
        let mut service = json!({"type": service_type, "ports": Vec::from_iter(ports)});

        for field in SERVICE_VALUES {
            if let Some(set) = fields.take(&value(field)).filter(is_set) {
                service = merged([&service, &json!({ field: set })]);
            }
        }

        let annotations: Value = fields
            .take(&value("serviceAnnotations"))
            .unwrap_or_default();
        fields.accept(&value("injectionTemplate"), "gateway");

        for index in 0..count {
            let mut take = |field: &str| fields.take::<Value>(&format!("{list}/{index}{field}"));
            let name = take("/name").unwrap_or_else(|| json!(default_name));
            if !take("/enabled").map_or(is_in_profile && name == default_name, |enabled| {
                enabled == true
            }) {
                take("");
                continue;
            }

            let labels = json!({"app": default_name, "istio": format!("{role}gateway")});
            let gateway = json!({
                "name": name,
                "namespace": take("/namespace").unwrap_or_else(|| json!(namespace)),
                "labels": merged([&labels, &take("/label").unwrap_or_default()]),
                "topology": topology(take("/k8s/podAnnotations/proxy.istio.io~1config").unwrap_or_default().text("")),
                "parameters": {
                    "replicas": take("/k8s/replicaCount"),
                    "resources": take("/k8s/resources"),
                    "nodeSelector": take("/k8s/nodeSelector"),
                    "serviceAnnotations": Some(merged([&annotations, &take("/k8s/serviceAnnotations").unwrap_or_default()])).filter(is_set),
                },
            });

            let spec = |field: &str| {
                take(&format!("/k8s/service/{field}"))
                    .filter(is_set)
                    .or_else(|| service.get(field).cloned())
            };
            differences.extend(declare(gateway, spec, installation));
        }
    }

    differences
}

/// Istio's charts have empty defaults.
fn is_set(value: &Value) -> bool {
    ![json!(""), json!([]), json!({})].contains(value)
}

/// A Deployment with Istio's own image, and its Service. Returns what the Service loses.
pub(super) fn of_deployment(
    deployment: &Value,
    service: &Value,
    installation: &mut Installation,
) -> Vec<String> {
    let pod = deployment.at("/spec/template");
    let mut annotations = service
        .at("/metadata/annotations")
        .as_object()
        .cloned()
        .unwrap_or_default();

    annotations.retain(|name, _| {
        !["kubectl.", "meta.helm.", "argocd."]
            .iter()
            .any(|tool| name.starts_with(tool))
    });

    let gateway = json!({
        "name": deployment.name(),
        "namespace": deployment.at("/metadata/namespace").as_str().unwrap_or(agent_policy::ISTIO_ROOT),
        "labels": deployment.at("/spec/selector/matchLabels"),
        "topology": topology(pod.annotation("proxy.istio.io/config")),
        "parameters": {"nodeSelector": pod.at("/spec/nodeSelector"), "serviceAnnotations": annotations, "serviceType": "ClusterIP"},
    });

    let spec = |field: &str| service.at("/spec").get(field).cloned();
    let defaults = [
        ("allocateLoadBalancerNodePorts", json!(true)),
        ("externalIPs", json!([])),
        ("healthCheckNodePort", json!(0)),
        ("internalTrafficPolicy", json!("Cluster")),
        ("ipFamilyPolicy", json!("SingleStack")),
        ("sessionAffinity", json!("None")),
    ];

    let lost = defaults
        .into_iter()
        .filter(|(field, default)| spec(field).is_some_and(|it| it != *default));
    let lost = lost.map(|(field, _)| {
        format!("spec.{field} of its Service has no equivalent: {OWN_DEPLOYMENT}")
    });
    lost.chain(declare(gateway, spec, installation)).collect()
}

/// The gateways of the chart would serve the same Gateways as those of the installation, without
/// the policies of their namespaces.
pub(super) fn remove_defaults(installation: &mut Installation) {
    installation.set(
        "ingress/gateways",
        installation.values.list("/ingress/gateways").to_vec(),
    );
}

/// `service` returns the fields in the `spec` of its Service. The result has the ports that the
/// Service loses.
fn declare(
    gateway: Value,
    mut service: impl FnMut(&str) -> Option<Value>,
    installation: &mut Installation,
) -> Vec<String> {
    let listed = service("ports").unwrap_or_default();
    let (tcp, others): (Vec<_>, Vec<_>) = listed
        .list("")
        .iter()
        .partition(|port| matches!(port.text("/protocol"), "" | "TCP"));

    let ports = if listed.is_null() {
        None
    } else {
        Some(Vec::from_iter(tcp.into_iter().map(port)))
    };

    let lost = others.into_iter().map(|port| {
        let protocol = port.text("/protocol");
let number = port.number("/port");
let name = gateway.text("/name");
        format!("the {protocol} port {number} of {name} has no equivalent: Istio Gateways serve no HTTP/3")
    });

    let lost: Vec<String> = lost.collect();
    let parameters = json!({
        "serviceType": service("type"),
        "address": service("loadBalancerIP"),
        "externalTrafficPolicy": service("externalTrafficPolicy"),
        "loadBalancerClass": service("loadBalancerClass"),
        "loadBalancerSourceRanges": service("loadBalancerSourceRanges"),
    });

    let gateway = merged([
        &without_nulls(gateway),
        &without_nulls(json!({"ports": ports, "parameters": parameters})),
    ]);
    let mut all = installation.values.list("/ingress/gateways").to_vec();

    all.retain(|other| {
        ["/name", "/namespace"]
            .iter()
            .any(|field| other.at(field) != gateway.at(field))
    });

    installation.set("ingress/gateways", [all, vec![gateway]].concat());
    lost
}

/// A named target port is left out: Envoy then listens on the port of the Service.
fn port(port: &Value) -> Value {
    let number = |field: &str| port.at(field).as_u64().filter(|number| *number > 0);
    let text = |field: &str| Some(port.text(field)).filter(|text| !text.is_empty());
    without_nulls(json!({
        "name": text("/name"),
        "port": port.at("/port"),
        "targetPort": number("/targetPort"),
        "nodePort": number("/nodePort"),
        "appProtocol": text("/appProtocol"),
    }))
}

fn topology(annotation: &str) -> Option<Value> {
    let topology = ProxyConfig::from(serde_saphyr::from_str::<Value>(annotation).ok()?).topology;
    if topology == Default::default() {
        return None;
    }

    Some(
        json!({"trustedProxies": topology.trusted_proxies, "proxyProtocol": topology.proxy_protocol}),
    )
}

#[cfg(test)]
mod tests;
