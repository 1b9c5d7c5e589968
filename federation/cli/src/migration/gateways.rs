//! Converts the gateways that Istio installs to the chart value `ingress.gateways`.

use agent_inject::fields::Fields;
use agent_inject::istio::ProxyConfig;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Installation;
use super::pointer::Fields as _;
use super::specs::{Selector, metadata_of, spec_of};
use crate::json::{decode_lossy, merged, without_nulls};
use crate::kubernetes::{Object, Pod, ServicePort};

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

/// What a profile defines for ingress or for egress gateways.
struct Role {
    /// `ingress` or `egress`.
    name: &'static str,
    is_in_profile: bool,
    service_type: Option<&'static str>,
    ports: Vec<(&'static str, u16, u16)>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DeploymentSpec {
    selector: Selector,
    template: Pod,
}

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

    let ingress = Role {
        name: "ingress",
        is_in_profile: has_ingress,
        service_type: None,
        ports: ingress_ports,
    };
    let egress = Role {
        name: "egress",
        is_in_profile: profile == "demo",
        service_type: Some("ClusterIP"),
        ports: WEB_PORTS.to_vec(),
    };

    let mut differences = ingress.convert(fields, namespace, installation);
    differences.extend(egress.convert(fields, namespace, installation));
    differences
}

impl Role {
    fn default_name(&self) -> String {
        format!("istio-{}gateway", self.name)
    }

    /// The pointer to a value that applies to all gateways of the role.
    fn value(&self, field: &str) -> String {
        format!("/values/gateways/{}/{field}", self.default_name())
    }

    /// Declares the enabled gateways. Returns what their Services lose.
    fn convert(
        &self,
        fields: &mut Fields,
        namespace: &str,
        installation: &mut Installation,
    ) -> Vec<String> {
        let list = format!("/components/{}Gateways", self.name);
        let default_name = self.default_name();
        let listed = fields.0.list(&list);

        // The gateway of the profile has no fields.
        let count = listed.len()
            + usize::from(
                !listed
                    .iter()
                    .any(|gateway| gateway.text("/name") == default_name),
            );

        let service = self.take_service(fields);
        let annotations: Value = fields
            .take(&self.value("serviceAnnotations"))
            .unwrap_or_default();
        fields.accept(&self.value("injectionTemplate"), "gateway");

        let mut differences = Vec::new();
        for index in 0..count {
            let mut take = |field: &str| fields.take::<Value>(&format!("{list}/{index}{field}"));
            let name = take("/name").unwrap_or_else(|| json!(default_name));
            let is_enabled = match take("/enabled") {
                Some(enabled) => enabled == true,
                None => self.is_in_profile && name == default_name,
            };
            if !is_enabled {
                take("");
                continue;
            }

            let gateway = self.take_gateway(&name, namespace, &annotations, &mut take);
            let spec = |field: &str| {
                take(&format!("/k8s/service/{field}"))
                    .filter(is_set)
                    .or_else(|| service.get(field).cloned())
            };
            differences.extend(declare(gateway, spec, installation));
        }

        differences
    }

    /// The `spec` of the Services, before the fields of a single gateway apply.
    fn take_service(&self, fields: &mut Fields) -> Value {
        let ports = self
            .ports
            .iter()
            .map(|(name, port, target)| json!({"name": name, "port": port, "targetPort": target}));
        let mut service = json!({"type": self.service_type, "ports": Vec::from_iter(ports)});

        for field in SERVICE_VALUES {
            if let Some(set) = fields.take(&self.value(field)).filter(is_set) {
                service = merged([&service, &json!({ field: set })]);
            }
        }
        service
    }

    /// An entry of `ingress.gateways`. `take` removes a field from the gateway's component.
    fn take_gateway(
        &self,
        name: &Value,
        namespace: &str,
        common_annotations: &Value,
        mut take: impl FnMut(&str) -> Option<Value>,
    ) -> Value {
        let namespace = take("/namespace").unwrap_or_else(|| json!(namespace));
        let labels = json!({"app": self.default_name(), "istio": format!("{}gateway", self.name)});
        let labels = merged([&labels, &take("/label").unwrap_or_default()]);
        let config = take("/k8s/podAnnotations/proxy.istio.io~1config").unwrap_or_default();
        let annotations = take("/k8s/serviceAnnotations").unwrap_or_default();
        let annotations = merged([common_annotations, &annotations]);

        json!({
            "name": name,
            "namespace": namespace,
            "labels": labels,
            "topology": topology(config.as_str().unwrap_or_default()),
            "parameters": {
                "replicas": take("/k8s/replicaCount"),
                "resources": take("/k8s/resources"),
                "nodeSelector": take("/k8s/nodeSelector"),
                "serviceAnnotations": Some(annotations).filter(is_set),
            },
        })
    }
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
    let deployment: Object<DeploymentSpec> = decode_lossy(deployment);
    let pod = &deployment.spec.template;
    let namespace = match deployment.namespace() {
        "" => agent_policy::ISTIO_ROOT,
        namespace => namespace,
    };

    let mut annotations = metadata_of(service).annotations;

    annotations.retain(|name, _| {
        !["kubectl.", "meta.helm.", "argocd."]
            .iter()
            .any(|tool| name.starts_with(tool))
    });

    let gateway = json!({
        "name": deployment.name(),
        "namespace": namespace,
        "labels": deployment.spec.selector.match_labels,
        "topology": topology(pod.annotation("proxy.istio.io/config")),
        "parameters": {"nodeSelector": pod.spec.node_selector, "serviceAnnotations": annotations, "serviceType": "ClusterIP"},
    });

    let service: Value = spec_of(service);
    let spec = |field: &str| service.get(field).cloned();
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
        installation.chart_values().ingress.gateways,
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
    let all_ports: Vec<ServicePort> = decode_lossy(&listed);
    let (tcp, others): (Vec<_>, Vec<_>) = all_ports
        .iter()
        .partition(|port| matches!(port.protocol.as_str(), "" | "TCP"));

    let ports = if listed.is_null() {
        None
    } else {
        Some(Vec::from_iter(tcp.into_iter().map(port)))
    };

    let lost = others.into_iter().map(|port| {
        let protocol = &port.protocol;
let number = port.port.as_u64().unwrap_or_default();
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
    let mut all = installation.chart_values().ingress.gateways;

    all.retain(|other| {
        ["/name", "/namespace"]
            .iter()
            .any(|field| other.at(field) != gateway.at(field))
    });

    installation.set("ingress/gateways", [all, vec![gateway]].concat());
    lost
}

/// A named target port is left out: Envoy then listens on the port of the Service.
fn port(port: &ServicePort) -> Value {
    without_nulls(json!({
        "name": Some(&port.name).filter(|name| !name.is_empty()),
        "port": port.port,
        "targetPort": port.target_port.as_u64().filter(|number| *number > 0),
        "nodePort": Some(port.node_port).filter(|number| *number > 0),
        "appProtocol": Some(&port.app_protocol).filter(|name| !name.is_empty()),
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
