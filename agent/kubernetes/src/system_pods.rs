//! The pods of the agent and of the east-west gateways.

use std::net::SocketAddr;
use std::time::Duration;

use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::core::ObjectList;
use serde_json::json;
use tokio::sync::watch;

use crate::call::{self, RequestError};
use crate::changes::Changes;

/// `app.kubernetes.io/name in (isthmus-agent,isthmus-gateway)`.
const SELECTOR: &str =
    "labelSelector=app.kubernetes.io%2Fname+in+%28isthmus-agent%2Cisthmus-gateway%29";
/// The label of agents that take part in the election.
const REPLICA_LABEL: &str = "isthmus.dev/replica";
/// Its value for agents whose proxies know the cluster IPs of imports.
const KNOWS_CLUSTER_IPS: &str = "2";

/// What runs in a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Component {
    /// A replica of the agent.
    Replica,
    /// An agent that ignores the Lease, as those of earlier releases do.
    SoleAgent,
    /// An east-west gateway.
    Gateway,
}

/// A pod that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemPod {
    pub name: String,
    /// What runs in it.
    pub component: Component,
    /// Whether Services send traffic to it.
    pub is_ready: bool,
    /// Whether it is an agent of an earlier release that serves proxies, also while it terminates.
    pub knows_only_vips: bool,
    /// Its port `http`, once it has an address.
    pub admin: Option<SocketAddr>,
}

/// Publishes the pods until the drain. They are `None` before the first list.
pub async fn run(
    client: Client,
    namespace: String,
    pods: watch::Sender<Option<Vec<SystemPod>>>,
    drain: DrainWatcher,
) {
    let path = format!("/api/v1/namespaces/{namespace}/pods?{SELECTOR}");
    let mut changes = Changes::of_selection(client.clone(), &path);
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

    let follow = async {
        loop {
            match list(&client, &path).await {
                Ok(found) => {
                    backoff.reset();
                    send_if_changed(&pods, Some(found));
                    changes.next().await;
                }
                Err(error) => {
                    tracing::warn!(error = %chain(&error), "cannot list the pods of agents and gateways, retrying");
                    backoff.wait().await;
                }
            }
        }
    };

    tokio::select! {
        () = follow => {}
        () = drain.wait() => {}
    }
}

async fn list(client: &Client, path: &str) -> Result<Vec<SystemPod>, RequestError> {
    let pods: ObjectList<Pod> = call::get(client, path).await?.require_success()?.object()?;
    Ok(pods.items.into_iter().filter_map(system_pod).collect())
}

fn system_pod(
    Pod {
        metadata,
        spec,
        status,
    }: Pod,
) -> Option<SystemPod> {
    let labels = metadata.labels?;
    let status = status.unwrap_or_default();
    if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        return None;
    }

    let component = match labels.get("app.kubernetes.io/name")?.as_str() {
        "isthmus-gateway" => Component::Gateway,
        _ if labels.contains_key(REPLICA_LABEL) => Component::Replica,
        // During an upgrade, the old ReplicaSet also grows. Its new pods reject the new
        // configuration, and must not delay the election.
        _ if status
            .container_statuses
            .iter()
            .flatten()
            .any(|it| it.started == Some(false)) =>
        {
            return None;
        }
        _ => Component::SoleAgent,
    };

    let is_serving = status
        .conditions
        .iter()
        .flatten()
        .any(|it| it.type_ == "Ready" && it.status == "True");

    let is_ready = is_serving && metadata.deletion_timestamp.is_none();
    let knows_only_vips = is_serving
        && component != Component::Gateway
        && labels
            .get(REPLICA_LABEL)
            .is_none_or(|value| value != KNOWS_CLUSTER_IPS);

    let mut ports = spec?
        .containers
        .into_iter()
        .flat_map(|container| container.ports)
        .flatten();

    let port = ports.find(|port| port.name.as_deref() == Some("http"));
    let port = port.and_then(|port| u16::try_from(port.container_port).ok());
    let admin = status
        .pod_ip
        .and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, port?)));

    Some(SystemPod {
        name: metadata.name?,
        component,
        is_ready,
        knows_only_vips,
        admin,
    })
}

/// Removes a pod from its Services, as the node controller does after its grace period. A running
/// kubelet reverts this.
///
/// # Errors
/// [`RequestError`].
pub async fn mark_not_ready(
    client: &Client,
    namespace: &str,
    pod: &str,
    message: &str,
) -> Result<(), RequestError> {
    let condition = json!({
        "type": "Ready", "status": "False", "reason": "Unresponsive", "message": message,
        "lastTransitionTime": Time(Timestamp::now()),
    });
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/status");

    let body = json!({ "status": { "conditions": [condition] } });
    call::patch(client, &path, call::STRATEGIC, &body)
        .await?
        .require_success()
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_of_an_earlier_release_counts_only_while_it_runs() {
        let component = |started: bool| {
            let pod = json!({
                "metadata": { "name": "old", "labels": { "app.kubernetes.io/name": "isthmus-agent" } },
                "spec": { "containers": [] },
                "status": { "phase": "Running", "containerStatuses": [{ "name": "agent", "started": started }] },
            });
            system_pod(serde_json::from_value(pod).unwrap()).map(|pod| pod.component)
        };

        assert_eq!(
            [true, false].map(component),
            [Some(Component::SoleAgent), None]
        );
    }

    #[test]
    fn replica_of_an_earlier_release_counts_until_it_stops_serving() {
        for (label, ready, expected) in [
            ("true", "True", true),
            ("true", "False", false),
            ("2", "True", false),
        ] {
            let labels = json!({ "app.kubernetes.io/name": "isthmus-agent", REPLICA_LABEL: label });
            let pod = json!({
                "metadata": { "name": "a", "labels": labels, "deletionTimestamp": "2026-01-01T00:00:00Z" },
                "spec": { "containers": [] },
                "status": { "conditions": [{ "type": "Ready", "status": ready }] },
            });

            assert_eq!(
                system_pod(serde_json::from_value(pod).unwrap())
                    .unwrap()
                    .knows_only_vips,
                expected
            );
        }
    }
}
