//! Converts the gateways that Istio installs to the chart value `ingress.gateways`.

use agent_inject::fields::Fields;
use agent_inject::istio::ProxyConfig;
use serde_json::{Value, json};

use super::Installation;
use crate::json::{Fields as _, merged, without_nulls};

/// The port of Istio's readiness probe, which no client needs.
const STATUS_PORT: u64 = 15_021;

/// The gateways of a profile and of `components`.
pub(super) fn of_operator(
    fields: &mut Fields,
    profile: &str,
    namespace: &str,
    installation: &mut Installation,
) {
    remove_defaults(installation);
    for (role, is_in_profile, service_type) in [
        ("ingress", matches!(profile, "default" | "demo"), None),
        ("egress", profile == "demo", Some("ClusterIP")),
    ] {
        let (list, default_name) = (format!("/components/{role}Gateways"), format!("istio-{role}gateway"));
        let listed = fields.0.list(&list);
        // The gateway of the profile has no fields.
        let count =
            listed.len() + usize::from(!listed.iter().any(|gateway| gateway.text("/name") == default_name));
        let service_type = fields
            .take(&format!("/values/gateways/{default_name}/type"))
            .unwrap_or_else(|| json!(service_type));
        fields.accept(&format!("/values/gateways/{default_name}/injectionTemplate"), "gateway");
        for index in 0..count {
            let mut take = |field: &str| fields.take::<Value>(&format!("{list}/{index}{field}"));
            let name = take("/name").unwrap_or_else(|| json!(default_name));
            if !take("/enabled").map_or(is_in_profile && name == default_name, |enabled| enabled == true) {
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
                    "serviceAnnotations": take("/k8s/serviceAnnotations"),
                    "serviceType": service_type,
                },
            });
            declare(gateway, |field| take(&format!("/k8s/service/{field}")), installation);
        }
    }
}

/// A Deployment with Istio's own image, and its Service.
pub(super) fn of_deployment(deployment: &Value, service: &Value, installation: &mut Installation) {
    let pod = deployment.at("/spec/template");
    let mut annotations = service.at("/metadata/annotations").as_object().cloned().unwrap_or_default();
    annotations
        .retain(|name, _| !["kubectl.", "meta.helm.", "argocd."].iter().any(|tool| name.starts_with(tool)));
    let gateway = json!({
        "name": deployment.name(),
        "namespace": deployment.at("/metadata/namespace").as_str().unwrap_or(agent_policy::ISTIO_ROOT),
        "labels": deployment.at("/spec/selector/matchLabels"),
        "topology": topology(pod.annotation("proxy.istio.io/config")),
        "parameters": {"nodeSelector": pod.at("/spec/nodeSelector"), "serviceAnnotations": annotations, "serviceType": "ClusterIP"},
    });
    declare(gateway, |field| service.at("/spec").get(field).cloned(), installation);
}

/// The gateways of the chart would serve the same Gateways as those of the installation, without the policies of their namespaces.
pub(super) fn remove_defaults(installation: &mut Installation) {
    installation.set("ingress/gateways", installation.values.list("/ingress/gateways").to_vec());
}

/// `service` returns the fields in the `spec` of its Service.
fn declare(gateway: Value, mut service: impl FnMut(&str) -> Option<Value>, installation: &mut Installation) {
    let ports = service("ports").map(|ports| {
        let used = ports.list("").iter().filter(|port| port.number("/port") != STATUS_PORT);
        Vec::from_iter(used.map(|port| {
            without_nulls(json!({"port": port.at("/port"), "targetPort": port.at("/targetPort").as_u64()}))
        }))
    });
    let parameters = json!({
        "serviceType": service("type"),
        "address": service("loadBalancerIP"),
        "externalTrafficPolicy": service("externalTrafficPolicy"),
        "loadBalancerClass": service("loadBalancerClass"),
        "loadBalancerSourceRanges": service("loadBalancerSourceRanges"),
    });
    let gateway =
        merged([&without_nulls(gateway), &without_nulls(json!({"ports": ports, "parameters": parameters}))]);
    let mut all = installation.values.list("/ingress/gateways").to_vec();
    all.retain(|other| ["/name", "/namespace"].iter().any(|field| other.at(field) != gateway.at(field)));
    installation.set("ingress/gateways", [all, vec![gateway]].concat());
}

fn topology(annotation: &str) -> Option<Value> {
    let topology = ProxyConfig::from(serde_saphyr::from_str::<Value>(annotation).ok()?).topology;
    (topology != Default::default()).then(
        || json!({"trustedProxies": topology.trusted_proxies, "proxyProtocol": topology.proxy_protocol}),
    )
}
