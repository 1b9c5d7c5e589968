//! Gateway pods of a Deployment that the user owns, as Istio's gateway chart creates them.

use serde_json::{Value, json};

use super::{envoy, unprivileged_ports};
use crate::options::{Annotations, PodOptions};
use crate::{
    Settings, VERSION_ANNOTATION, array, as_object, has_status_port, object, object_value, scrape,
};

/// The label of gateway pods whose Deployment the user owns.
pub const GATEWAY_POD_LABEL: &str = "isthmus.dev/gateway";

/// Replaces the container `istio-proxy` with the image `auto`. Returns whether there is one.
pub(crate) fn complete(pod: &mut Value, settings: &Settings, options: &PodOptions) -> bool {
    let has_status_port = has_status_port(pod, settings);
    let is_placeholder =
        |container: &Value| container["name"] == "istio-proxy" && container["image"] == "auto";

    let mut containers = pod
        .pointer_mut("/spec/containers")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    let Some(container) = containers.find(|container| is_placeholder(container)) else {
        return false;
    };

    let mut placeholder =
        std::mem::replace(container, json!(envoy(settings, options, has_status_port)));
    let container = as_object(container);
    let placeholder = as_object(&mut placeholder);

    // Services can name these ports.
    for list in ["ports", "volumeMounts"] {
        array(container, list).append(array(placeholder, list));
    }

    array(container, "volumeMounts").extend(options.mounts.clone());
    container.extend(
        placeholder
            .remove_entry("resources")
            .filter(|(_, resources)| *resources != json!({})),
    );

    // Kubernetes forbids this sysctl in the network of a node.
    if pod.pointer("/spec/hostNetwork") != Some(&Value::Bool(true)) {
        let sysctls = array(
            object(object_value(pod, "spec"), "securityContext"),
            "sysctls",
        );

        if !sysctls
            .iter()
            .any(|sysctl| sysctl["name"] == unprivileged_ports().name)
        {
            sysctls.push(json!(unprivileged_ports()));
        }
    }

    let metadata = object_value(pod, "metadata");
    object(metadata, "labels").insert(GATEWAY_POD_LABEL.to_owned(), json!("envoy"));

    let version = settings
        .version
        .clone()
        .map(|version| (VERSION_ANNOTATION.to_owned(), version));

    let scrape = if settings.telemetry {
        scrape::annotations()
    } else {
        Annotations::new()
    };

    let annotations = scrape.into_iter().chain(version);
    object(metadata, "annotations").extend(annotations.map(|(name, value)| (name, value.into())));
    true
}
