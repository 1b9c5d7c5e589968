//! Whether the scheduler could put a pod on another node. Free resources are not considered.

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, Taint, Toleration,
};
use kube::Client;
use kube::core::ObjectList;

use crate::call::{self, RequestError};

/// Maximum number of nodes that are read, which keeps the response small.
const MAX_NODES: usize = 100;
/// Kubernetes sets the taints with this prefix on nodes that are cordoned, not ready or short of
/// resources.
const TEMPORARY_TAINT: &str = "node.kubernetes.io/";

/// The nodes that fit a pod, besides its own. The best state comes last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OtherNodes {
    None,
    /// All of them are cordoned or unhealthy.
    Unavailable,
    Available,
}

/// Compares the nodes with the constraints of a pod.
///
/// # Errors
/// [`RequestError`].
pub async fn other_nodes(
    client: &Client,
    namespace: &str,
    pod: &str,
) -> Result<OtherNodes, RequestError> {
    let path = format!("/api/v1/namespaces/{namespace}/pods?fieldSelector=metadata.name%3D{pod}");
    let pods: ObjectList<Pod> = call::get(client, &path)
        .await?
        .require_success()?
        .object()?;
    let Some(spec) = pods.items.into_iter().find_map(|pod| pod.spec) else {
        return Ok(OtherNodes::None);
    };

    let labels = spec.node_selector.iter().flatten();
    let selector =
        Vec::from_iter(labels.map(|(key, value)| format!("{key}%3D{value}"))).join("%2C");
    let path = format!("/api/v1/nodes?limit={MAX_NODES}&labelSelector={selector}");
    let nodes: ObjectList<Node> = call::get(client, &path)
        .await?
        .require_success()?
        .object()?;

    let states = nodes.items.iter().map(|node| state_of(node, &spec));
    Ok(states.max().unwrap_or(OtherNodes::None))
}

fn state_of(node: &Node, pod: &PodSpec) -> OtherNodes {
    if node.metadata.name == pod.node_name || !satisfies_affinity(node, pod) {
        return OtherNodes::None;
    }

    let spec = node.spec.clone().unwrap_or_default();
    let taints = spec.taints.iter().flatten();
    let (temporary, lasting): (Vec<&Taint>, Vec<&Taint>) = taints
        .filter(|taint| taint.effect != "PreferNoSchedule")
        .partition(|taint| taint.key.starts_with(TEMPORARY_TAINT));

    let is_tolerated = |taint: &Taint| {
        let mut tolerations = pod.tolerations.iter().flatten();
        tolerations.any(|toleration| tolerates(toleration, taint))
    };

    if !lasting.into_iter().all(is_tolerated) {
        OtherNodes::None
    } else if temporary.is_empty() && spec.unschedulable != Some(true) {
        OtherNodes::Available
    } else {
        OtherNodes::Unavailable
    }
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let key = toleration.key.as_deref().unwrap_or_default();
    let effect = toleration.effect.as_deref().unwrap_or_default();
    let has_value =
        toleration.operator.as_deref() == Some("Exists") || toleration.value == taint.value;

    (key.is_empty() || key == taint.key)
        && (effect.is_empty() || effect == taint.effect)
        && has_value
}

/// A required affinity to other pods is not evaluated, so no node satisfies it.
fn satisfies_affinity(node: &Node, pod: &PodSpec) -> bool {
    let affinity = pod.affinity.clone().unwrap_or_default();
    let to_pods = affinity.pod_affinity.unwrap_or_default();
    if to_pods
        .required_during_scheduling_ignored_during_execution
        .is_some()
    {
        return false;
    }

    let to_nodes = affinity.node_affinity.unwrap_or_default();
    let required = to_nodes.required_during_scheduling_ignored_during_execution;
    required.is_none_or(|it| {
        it.node_selector_terms
            .iter()
            .any(|term| matches_term(node, term))
    })
}

fn matches_term(node: &Node, term: &NodeSelectorTerm) -> bool {
    let label = |key: &String| node.metadata.labels.as_ref()?.get(key);
    let mut of_labels = term.match_expressions.iter().flatten();
    // The name is the only field that a term can select.
    let mut of_name = term.match_fields.iter().flatten();

    of_labels.all(|it| meets(label(&it.key), it))
        && of_name.all(|it| meets(node.metadata.name.as_ref(), it))
}

fn meets(value: Option<&String>, requirement: &NodeSelectorRequirement) -> bool {
    let listed = requirement.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| listed.contains(value));

    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn state(node: &Value, mut pod: Value) -> OtherNodes {
        let node = json!({ "metadata": { "name": "b", "labels": { "pool": "x" } }, "spec": node });
        pod["containers"] = json!([]);
        state_of(
            &serde_json::from_value(node).unwrap(),
            &serde_json::from_value(pod).unwrap(),
        )
    }

    #[test]
    fn node_is_available_unless_a_taint_or_a_cordon_repels_the_pod() {
        let tainted = |key, effect| json!({ "taints": [{ "key": key, "effect": effect }] });
        let tolerating = |key| json!({ "tolerations": [{ "key": key, "operator": "Exists" }] });
        let unreachable = "node.kubernetes.io/unreachable";

        for (node, pod, expected) in [
            (json!({}), json!({ "nodeName": "a" }), OtherNodes::Available),
            (json!({}), json!({ "nodeName": "b" }), OtherNodes::None),
            (
                json!({ "unschedulable": true }),
                json!({}),
                OtherNodes::Unavailable,
            ),
            (
                tainted(unreachable, "NoExecute"),
                tolerating(unreachable),
                OtherNodes::Unavailable,
            ),
            (
                tainted("gpu", "NoSchedule"),
                tolerating("other"),
                OtherNodes::None,
            ),
            (
                tainted("gpu", "NoSchedule"),
                tolerating("gpu"),
                OtherNodes::Available,
            ),
            (
                tainted("gpu", "PreferNoSchedule"),
                json!({}),
                OtherNodes::Available,
            ),
        ] {
            assert_eq!(state(&node, pod.clone()), expected, "{node} {pod}");
        }
    }

    #[test]
    fn node_must_satisfy_the_required_affinity() {
        for (operator, expected) in [("In", OtherNodes::Available), ("NotIn", OtherNodes::None)] {
            let requirement = json!({ "key": "pool", "operator": operator, "values": ["x"] });
            let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": [requirement] }] });
            let affinity = json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms });

            let pod = json!({ "affinity": { "nodeAffinity": affinity } });
            assert_eq!(state(&json!({}), pod), expected, "{operator}");
        }
    }
}
