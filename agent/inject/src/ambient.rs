//! Which pods are in ambient mode, and the init container that holds them until their connections
//! are redirected.

pub mod denials;
pub mod rules;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Container;
use serde_json::{Value, json};

use crate::containers::security_context;
use crate::gateway::{GATEWAY_POD_LABEL, MANAGED_LABEL};
use crate::options::{PodOptions, amount};
use crate::resources::requirements;
use crate::{
    NotInjected, OTHER_SIDECARS, SIDECAR_LABEL, Settings, add_pull_secrets, array, field, object,
    texts,
};

/// Label of pods and namespaces: `ambient` adds the pods to ambient mode, `none` excludes them.
pub const MODE_LABEL: &str = "isthmus.dev/dataplane-mode";

const ISTIO_MODE_LABEL: &str = "istio.io/dataplane-mode";

/// The GatewayClasses of waypoints. The second one exists on request.
pub const WAYPOINT_CLASSES: [&str; 2] = ["isthmus-waypoint", "istio-waypoint"];
/// The type of the pod condition that is true while the node proxy redirects the connections of the
/// pod.
pub const CONDITION: &str = "ambient.isthmus.dev/Redirected";

/// The name of the init container.
pub const WAIT_CONTAINER: &str = "isthmus-wait";

/// The name of the DaemonSet of the node proxies, and of their service account.
pub const NODE_PROXY: &str = "isthmus-node";

/// The default namespace of the node proxies and of the capture DaemonSet.
pub const DEFAULT_NODE_NAMESPACE: &str = "kube-system";

/// The most CPU that the init container requests and gets.
const WAIT_MILLICORES: f64 = 50.0;

type Labels = BTreeMap<String, String>;

/// Whether the labels of a pod or a namespace ask for ambient mode. `None` if they have no valid
/// mode.
pub fn is_requested(labels: &Labels, reads_istio_label: bool) -> Option<bool> {
    let mode = |label| match labels.get(label)?.as_str() {
        "ambient" => Some(true),
        "none" => Some(false),
        _ => None,
    };

    mode(MODE_LABEL).or_else(|| {
        if reads_istio_label {
            mode(ISTIO_MODE_LABEL)
        } else {
            None
        }
    })
}

/// Whether a pod has a sidecar of any mesh, or is a gateway.
pub fn has_proxy<'a>(labels: &Labels, mut containers: impl Iterator<Item = &'a str>) -> bool {
    [SIDECAR_LABEL, GATEWAY_POD_LABEL]
        .iter()
        .any(|label| labels.contains_key(*label))
        || labels
            .get(MANAGED_LABEL.0)
            .is_some_and(|manager| manager == MANAGED_LABEL.1)
        || containers.any(|name| OTHER_SIDECARS.contains(&name))
}

/// Adds the init container, if the pod can be in ambient mode. The kubelet runs it again after a
/// reboot.
///
/// # Errors
/// If an annotation is invalid.
pub fn add_wait_container(
    pod: &mut Value,
    image: &str,
    settings: &Settings,
) -> Result<(), NotInjected> {
    let list = |name| {
        field(pod, &["spec", name])
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };

    let names = || {
        list("initContainers")
            .chain(list("containers"))
            .filter_map(|container| container.get("name")?.as_str())
    };

    let on_host = field(pod, &["spec", "hostNetwork"]) == Some(&Value::Bool(true));
    if on_host
        || crate::is_for_windows(pod)
        || has_proxy(&texts(pod, "labels"), names())
        || names().any(|name| name == WAIT_CONTAINER)
    {
        return Ok(());
    }

    PodOptions::parse(&texts(pod, "annotations"))?;

    let [request, limit] = wait_cpu(list("containers"));
    let container = Container {
        name: WAIT_CONTAINER.into(),
        image: Some(image.into()),
        command: Some(vec!["isthmus-node".into(), "wait".into()]),

        resources: Some(requirements([
            ("cpu", &request, &limit),
            ("memory", "32Mi", "32Mi"),
        ])),
        security_context: Some(security_context(settings.user, None)),
        ..Default::default()
    };

    let spec = object(pod, "spec");
    array(spec, "initContainers").insert(0, json!(container));
    add_pull_secrets(spec, settings);
    Ok(())
}

/// The CPU request and limit of the init container. Kubernetes reserves its request for the pod's
/// whole life, so neither exceeds that of the application. A pod of the QoS class Guaranteed so
/// gets equal values, and stays in its class.
fn wait_cpu<'a>(containers: impl Iterator<Item = &'a Value>) -> [String; 2] {
    let mut request = 0.0;
    let mut limit = 0.0;
    for container in containers {
        let millicores = |kind| {
            let quantity = field(container, &["resources", kind, "cpu"])?;
            Some(amount(quantity.as_str()?)? * 1_000.0)
        };

        request += millicores("requests")
            .or_else(|| millicores("limits"))
            .unwrap_or(0.0);
        limit += millicores("limits")
            .filter(|limit| *limit > 0.0)
            .unwrap_or(WAIT_MILLICORES);
    }

    [request, limit].map(|sum: f64| format!("{:.0}m", sum.min(WAIT_MILLICORES)))
}
