//! Istio's labels, annotations and containers in the objects of Kubernetes.

use agent_inject::{istio, texts};
use serde_json::Value;

use super::{Installation, Outcome, Source, gateways};
use crate::json::Fields;

/// `None` if the object does not concern Istio.
pub(super) fn compare(object: &Value, all: &[Source], installation: &mut Installation) -> Option<Outcome> {
    let pod = ["/spec/jobTemplate/spec/template", "/spec/template", ""]
        .into_iter()
        .find_map(|template| object.pointer(template))?;
    let (labels, annotations) = (texts(pod, "labels"), texts(pod, "annotations"));
    if labels.get("istio.io/dataplane-mode").is_some_and(|mode| mode == "ambient") {
        return Some(Err(
            "ambient mode is not converted: see docs/guides/ambient.md, or use sidecars with isthmus.dev/inject=enabled"
                .to_owned(),
        ));
    }
    let mut differences: Vec<_> =
        istio::unsupported(&annotations).iter().map(|name| format!("{name} has no effect")).collect();
    let containers = ["/spec/containers", "/spec/initContainers"].map(|list| pod.list(list));
    let proxy = containers.into_iter().flatten().find(|container| container.text("/name") == "istio-proxy");
    match proxy {
        Some(proxy) if istio::is_gateway(&annotations) && proxy.text("/image") == "auto" => {
            gateways::remove_defaults(installation);
            installation.own_gateways.push(pod.at("/metadata/labels").clone());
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
            gateways::of_deployment(
                object,
                all.iter().map(|source| &source.object).find(is_service).unwrap_or(&Value::Null),
                installation,
            );
            differences.push(
                "ingress.gateways replaces it once you delete it with its Service and ServiceAccount"
                    .to_owned(),
            );
        }
        Some(_) if object.get("status").is_none() || object.text("/kind") != "Pod" => {
            return Some(Err("a pod with the container istio-proxy gets no sidecar: remove it, and use annotations for its settings".to_owned()));
        }
        _ => {}
    }
    let is_of_istio = |name: &String| name.contains("istio.io/") || name == "istio-injection";
    let has_labels = (object.text("/kind") == "Namespace" || !pod.list("/spec/containers").is_empty())
        && labels.keys().any(is_of_istio);
    (proxy.is_some() || has_labels || annotations.keys().any(is_of_istio)).then_some(Ok(differences))
}
