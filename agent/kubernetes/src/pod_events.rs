//! Events about pods that get no sidecar.

use std::time::Duration;

use federation_model::Namespace;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use serde_json::Value;
use tokio::sync::mpsc;

use crate::events::Events;

/// Minimum time between two Events. Any pod can call the webhook, and must not fill etcd through
/// the agent.
const INTERVAL: Duration = Duration::from_secs(1);

/// A new pod that gets no sidecar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodWithoutSidecar {
    /// The pod. It does not exist yet.
    pub pod: Value,
    pub namespace: String,
    /// Why it gets no sidecar.
    pub reason: String,
}

/// Creates an Event for each of these pods.
pub async fn run(client: Client, mut pods: mpsc::Receiver<PodWithoutSidecar>) {
    let mut events = Events::new(client);
    while let Some(pod) = pods.recv().await {
        // The namespace is from an unauthenticated request, and kube puts it into the URL as it is.
        if pod.namespace.parse::<Namespace>().is_err() {
            continue;
        }

        let note = format!("New pods get no Isthmus sidecar: {}", pod.reason);
        events
            .warn(&regarding(&pod), "NoSidecar".to_owned(), "Inject", note)
            .await;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The object that creates the pod, such as a ReplicaSet; without one, the pod.
fn regarding(PodWithoutSidecar { pod, namespace, .. }: &PodWithoutSidecar) -> ObjectReference {
    let text = |of: &Value, field: &str| of.get(field).and_then(Value::as_str).map(str::to_owned);
    let reference = |of: &Value, kind, api_version| ObjectReference {
        kind,
        api_version,
        name: text(of, "name").or_else(|| text(of, "generateName")),
        uid: text(of, "uid"),
        namespace: Some(namespace.clone()),
        ..ObjectReference::default()
    };

    let owners = pod
        .pointer("/metadata/ownerReferences")
        .and_then(Value::as_array);
    let is_controller =
        |owner: &&Value| owner.get("controller").and_then(Value::as_bool) == Some(true);

    match owners.into_iter().flatten().find(is_controller) {
        Some(owner) => reference(owner, text(owner, "kind"), text(owner, "apiVersion")),
        None => {
            let metadata = pod.get("metadata").unwrap_or(&Value::Null);
            reference(metadata, Some("Pod".to_owned()), Some("v1".to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn event_is_about_the_controller_of_the_pod() {
        let of = |metadata: Value| {
            let pod = json!({ "metadata": metadata });
            let found = regarding(&PodWithoutSidecar {
                pod,
                namespace: "shop".to_owned(),
                reason: String::new(),
            });

            (
                found.kind.unwrap(),
                found.name.unwrap(),
                found.namespace.unwrap(),
            )
        };

        let owner = json!({ "kind": "ReplicaSet", "apiVersion": "apps/v1", "name": "web-1", "uid": "7", "controller": true });
        let expected =
            |kind: &str, name: &str| (kind.to_owned(), name.to_owned(), "shop".to_owned());
        let of_deployment = json!({ "generateName": "web-1-", "ownerReferences": [owner] });
        assert_eq!(of(of_deployment), expected("ReplicaSet", "web-1"));
        assert_eq!(of(json!({ "name": "tool" })), expected("Pod", "tool"));
    }
}
