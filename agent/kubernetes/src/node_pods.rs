//! Watches the pods of one node that wait until their connections are redirected.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use agent_inject::SIDECAR_LABEL;
use agent_inject::node_capture::awaited_rules;
use federation_kit::backoff::Backoff;
use futures::StreamExt;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, WatchEvent, WatchParams};
use tokio::sync::watch;

use crate::connect::ApiServerError;

/// The API server sends a bookmark every minute. After a longer silence, the connection has failed.
const SILENCE: Duration = Duration::from_secs(150);

/// Pods that wait, by UID.
pub type WaitingPods = BTreeMap<String, WaitingPod>;

/// A pod that waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingPod {
    /// `namespace/name`.
    pub name: String,
    /// The rules for `nft`, or why there are none.
    pub rules: Result<String, String>,
}

/// Publishes the waiting pods of a node, for ever.
pub async fn run(client: Client, node: String, waiting: watch::Sender<WaitingPods>) {
    let pods = Api::all(client);
    let selected = WatchParams::default()
        .fields(&format!("spec.nodeName={node}"))
        .labels(SIDECAR_LABEL);
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

    loop {
        match follow(&pods, &selected, &waiting, &mut backoff).await {
            Ok(()) => tracing::debug!("the API server closed the watch"),
            Err(error) => {
                tracing::warn!(%error, "new pods wait: cannot watch the pods of this node, retrying")
            }
        }
        backoff.wait().await;
    }
}

/// Returns when the server closes the watch.
async fn follow(
    pods: &Api<Pod>,
    selected: &WatchParams,
    waiting: &watch::Sender<WaitingPods>,
    backoff: &mut Backoff,
) -> Result<(), ApiServerError> {
    let events = pods
        .watch(selected, "0")
        .await
        .map_err(|error| ApiServerError::from_kube(&error))?;
    let mut events = pin!(events);

    // A watch from version 0 begins with all pods.
    waiting.send_replace(WaitingPods::new());
    let silent = |_| ApiServerError::Unreachable {
        detail: format!("no data for {} s", SILENCE.as_secs()),
    };

    while let Some(event) = tokio::time::timeout(SILENCE, events.next())
        .await
        .map_err(silent)?
    {
        let (pod, exists) = match event.map_err(|error| ApiServerError::from_kube(&error))? {
            WatchEvent::Added(pod) | WatchEvent::Modified(pod) => (pod, true),
            WatchEvent::Deleted(pod) => (pod, false),
            WatchEvent::Bookmark(_) => continue,
            WatchEvent::Error(status) => {
                return Err(ApiServerError::from_status(status.code, &status.message));
            }
        };

        backoff.reset();
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        let waits = exists.then(|| waiting_pod(&pod)).flatten();
        waiting.send_if_modified(|waiting| match waits {
            Some(pod) => waiting.insert(uid, pod.clone()) != Some(pod),
            None => waiting.remove(&uid).is_some(),
        });
    }

    Ok(())
}

fn waiting_pod(pod: &Pod) -> Option<WaitingPod> {
    let rules =
        awaited_rules(&serde_json::to_value(pod).ok()?)?.map_err(|invalid| invalid.to_string());
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let name = format!(
        "{}/{}",
        text(&pod.metadata.namespace),
        text(&pod.metadata.name)
    );
    Some(WaitingPod { name, rules })
}
