//! Istio's labels, annotations and containers in the objects of Kubernetes.

use agent_inject::{istio, texts};
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::Value;

use super::{Installation, Source, ambient, gateways};
use crate::json::Fields;

/// Labels of Services, and what to use instead.
const LABELS: [(&str, &str); 3] = [
    ("istio.io/global", "create a ServiceExport"),
    (
        "istio.io/persistent-session",
        "use consistentHash in a DestinationRule",
    ),
    (
        "istio.io/persistent-session-header",
        "use consistentHash in a DestinationRule",
    ),
];

/// `None` if the object does not concern Istio.
pub(super) fn compare(
    object: &Value,
    all: &[Source],
    installation: &mut Installation,
) -> Option<Comparison> {
    let pod = ["/spec/jobTemplate/spec/template", "/spec/template", ""]
        .into_iter()
        .find_map(|template| object.pointer(template))?;
    let mut comparison = Comparison::same(object);
    let has_containers = !pod.list("/spec/containers").is_empty();
    if has_containers && let Some(successor) = component(object, pod, installation) {
        return Some(comparison.with(Verdict::NotNeeded, successor));
    }

    let labels = texts(pod, "labels");
    let mut annotations = texts(pod, "annotations");

    // Istio's CNI plugin writes it.
    annotations.remove("ambient.istio.io/redirection");

    let mut differences: Vec<_> = istio::unsupported(&annotations)
        .iter()
        .map(|name| format!("{name} has no effect"))
        .collect();
    let containers = ["/spec/containers", "/spec/initContainers"].map(|list| pod.list(list));
    let proxy = containers
        .into_iter()
        .flatten()
        .find(|container| container.text("/name") == "istio-proxy");

    match proxy {
        Some(proxy) if istio::is_gateway(&annotations) && proxy.text("/image") == "auto" => {
            gateways::remove_defaults(installation);
            installation
                .own_gateways
                .push(pod.at("/metadata/labels").clone());
        }
        // The agent creates it again for its Gateway.
        Some(_) if labels.contains_key(agent_inject::gateway::GATEWAY_LABEL) => return None,
        Some(proxy) if proxy.list("/args").contains(&"router".into()) => {
            let is_service = |other: &&Value| {
                other.text("/kind") == "Service"
                    && ["/metadata/name", "/metadata/namespace"]
                        .iter()
                        .all(|it| other.at(it) == object.at(it))
            };

            let service = all
                .iter()
                .map(|source| &source.object)
                .find(is_service)
                .unwrap_or(&Value::Null);

            differences.push(
                "ingress.gateways replaces it once you delete it with its Service and ServiceAccount"
                    .to_owned(),
            );
            differences.extend(gateways::of_deployment(object, service, installation));
        }
        Some(_) if object.get("status").is_none() || comparison.kind != "Pod" => {
            let detail = "a pod with the container istio-proxy gets no sidecar: remove it, and use annotations for its settings";
            return Some(comparison.with(Verdict::Unsupported, detail));
        }
        _ => {}
    }

    let present = LABELS.iter().filter(|(name, _)| labels.contains_key(*name));
    differences.extend(present.map(|(name, instead)| format!("{name} has no effect: {instead}")));
    for detail in differences {
        comparison.add(Verdict::Differs, detail);
    }

    let is_of_istio = |name: &String| name.contains("istio.io/") || name == "istio-injection";
    let has_labels = match comparison.kind.as_str() {
        "Service" => labels
            .keys()
            .any(|name| is_of_istio(name) && name.contains("use-waypoint")),
        kind => (kind == "Namespace" || has_containers) && labels.keys().any(is_of_istio),
    };

    if has_labels {
        ambient::labels(pod, &mut comparison, installation);
    }

    let concerns_istio = proxy.is_some() || has_labels || annotations.keys().any(is_of_istio);
    if concerns_istio || comparison.result != Verdict::Same {
        Some(comparison)
    } else {
        None
    }
}

/// What replaces a component of Istio.
fn component(object: &Value, pod: &Value, installation: &mut Installation) -> Option<&'static str> {
    match (
        pod.text("/metadata/labels/app"),
        pod.text("/metadata/labels/k8s-app"),
    ) {
        ("istiod", _) => Some("the agent replaces it"),
        ("ztunnel", _) => {
            ambient::enable(installation);
            installation.runs_ztunnel |= object.number("/status/desiredNumberScheduled") > 0;
            Some("the node proxy replaces it")
        }
        (_, "istio-cni-node") => {
            installation.set("sidecars/capture", "node");
            Some("sidecars.capture and the node proxy replace it")
        }
        _ => None,
    }
}
