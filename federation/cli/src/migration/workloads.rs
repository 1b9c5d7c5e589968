//! Istio's labels, annotations and containers in the objects of Kubernetes.

use std::collections::BTreeMap;

use agent_inject::{istio, texts};
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::Value;

use super::specs::metadata_of;
use super::{Installation, Source, ambient, gateways};
use crate::json::decode_lossy;
use crate::kubernetes::{Object, Pod, Workload, kind_of};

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
    let template = ["/spec/jobTemplate/spec/template", "/spec/template", ""]
        .into_iter()
        .find_map(|template| object.pointer(template))?;
    let pod: Pod = decode_lossy(template);

    let mut comparison = Comparison::same(object);
    let has_containers = !pod.spec.containers.is_empty();
    if has_containers && let Some(successor) = component(object, &pod, installation) {
        return Some(comparison.with(Verdict::NotNeeded, successor));
    }

    let labels = texts(template, "labels");
    let mut annotations = texts(template, "annotations");

    // Istio's CNI plugin writes it.
    annotations.remove("ambient.istio.io/redirection");

    let mut differences: Vec<_> = istio::unsupported(&annotations)
        .iter()
        .map(|name| format!("{name} has no effect"))
        .collect();
    let mut containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
    let proxy = containers.find(|container| container.name == "istio-proxy");

    match proxy {
        Some(proxy) if istio::is_gateway(&annotations) && proxy.image == "auto" => {
            gateways::remove_defaults(installation);
            installation.own_gateways.push(metadata_of(template).labels);
        }
        // The agent creates it again for its Gateway.
        Some(_) if labels.contains_key(agent_inject::gateway::GATEWAY_LABEL) => return None,
        Some(proxy) if proxy.args.iter().any(|argument| argument == "router") => {
            differences.extend(replace_gateway(object, all, installation));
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

    let has_labels = has_istio_labels(&comparison.kind, has_containers, &labels);
    if has_labels {
        ambient::labels(template, &mut comparison, installation);
    }

    let concerns_istio =
        proxy.is_some() || has_labels || annotations.keys().any(|name| is_of_istio(name));
    if concerns_istio || comparison.result != Verdict::Same {
        Some(comparison)
    } else {
        None
    }
}

fn is_of_istio(name: &str) -> bool {
    name.contains("istio.io/") || name == "istio-injection"
}

/// Whether one of the labels has an effect in Istio on an object of this kind.
fn has_istio_labels(kind: &str, has_containers: bool, labels: &BTreeMap<String, String>) -> bool {
    let mut names = labels.keys().filter(|name| is_of_istio(name));
    match kind {
        "Service" => names.any(|name| name.contains("use-waypoint")),
        _ => (kind == "Namespace" || has_containers) && names.next().is_some(),
    }
}

/// Declares a gateway for a Deployment with Istio's image. Returns the differences.
fn replace_gateway(
    deployment: &Value,
    all: &[Source],
    installation: &mut Installation,
) -> Vec<String> {
    let key = decode_lossy::<Object>(deployment).key();
    let service = all
        .iter()
        .map(|source| &source.object)
        .find(|it| kind_of(it) == "Service" && decode_lossy::<Object>(it).key() == key)
        .unwrap_or(&Value::Null);

    let step =
        "ingress.gateways replaces it once you delete it with its Service and ServiceAccount";
    let mut differences = vec![step.to_owned()];
    differences.extend(gateways::of_deployment(deployment, service, installation));
    differences
}

/// What replaces a component of Istio.
fn component(object: &Value, pod: &Pod, installation: &mut Installation) -> Option<&'static str> {
    match (pod.label("app"), pod.label("k8s-app")) {
        ("istiod", _) => Some("the agent replaces it"),
        ("ztunnel", _) => {
            ambient::enable(installation);
            let status = decode_lossy::<Workload>(object).status;
            installation.runs_ztunnel |= status.desired_number_scheduled.is_some_and(|it| it > 0);
            Some("the node proxy replaces it")
        }
        (_, "istio-cni-node") => {
            installation.set("sidecars/capture", "node");
            Some("sidecars.capture and the node proxy replace it")
        }
        _ => None,
    }
}
