//! The pods of the agent and of the east-west gateways, and the pods of the cluster's DNS.

mod placement;
mod report;
mod writes;

use std::net::SocketAddr;
use std::time::Duration;

use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use k8s_openapi::api::core::v1::{Pod, PodSpec, PodStatus};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::core::ObjectList;
use tokio::sync::watch;

pub use self::placement::{OtherNodes, other_nodes};
pub use self::report::NetworkReport;
pub use self::writes::{evict, mark_not_ready, write_report};
use crate::call::{self, RequestError};
use crate::changes::Changes;

/// The running pods of CoreDNS or kube-dns.
const DNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";
const DNS_PORT: u16 = 53;
/// `app.kubernetes.io/name in (isthmus-agent,isthmus-gateway)`.
const SELECTOR: &str =
    "labelSelector=app.kubernetes.io%2Fname+in+%28isthmus-agent%2Cisthmus-gateway%29";

/// What runs in a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Component {
    /// A replica of the agent.
    Replica,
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
    /// Its port `http`, once it has an address.
    pub admin: Option<SocketAddr>,
    /// Empty until it is scheduled.
    pub node: String,
    /// False with `hostNetwork`.
    pub uses_pod_network: bool,
    pub is_terminating: bool,
    pub created_at: Option<Timestamp>,
    /// The label `pod-template-hash`.
    pub template: Option<String>,
    /// What an agent reports while it cannot reach a node.
    pub report: Option<NetworkReport>,
}

/// A ready DNS pod. All pods may connect to it, so it shows whether the pod network works.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsPod {
    pub node: String,
    pub address: SocketAddr,
}

/// Publishes the agents and gateways until the drain. They are `None` before the first list.
pub async fn run(
    client: Client,
    namespace: String,
    pods: watch::Sender<Option<Vec<SystemPod>>>,
    drain: DrainWatcher,
) {
    let path = format!("/api/v1/namespaces/{namespace}/pods?{SELECTOR}");
    follow(client, &path, system_pod, pods, drain).await;
}

/// Publishes the DNS pods in the same way.
pub async fn run_dns(
    client: Client,
    pods: watch::Sender<Option<Vec<DnsPod>>>,
    drain: DrainWatcher,
) {
    follow(client, DNS_PODS, dns_pod, pods, drain).await;
}

async fn follow<T: PartialEq>(
    client: Client,
    path: &str,
    parse: fn(Pod) -> Option<T>,
    pods: watch::Sender<Option<Vec<T>>>,
    drain: DrainWatcher,
) {
    let mut changes = Changes::of_selection(client.clone(), path);
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

    let publish = async {
        loop {
            match list(&client, path).await {
                Ok(found) => {
                    backoff.reset();
                    let parsed = found.into_iter().filter_map(parse).collect();
                    send_if_changed(&pods, Some(parsed));
                    changes.next().await;
                }
                Err(error) => {
                    tracing::warn!(path, error = %chain(&error), "cannot list pods, retrying");
                    backoff.wait().await;
                }
            }
        }
    };

    tokio::select! {
        () = publish => {}
        () = drain.wait() => {}
    }
}

async fn list(client: &Client, path: &str) -> Result<Vec<Pod>, RequestError> {
    let pods: ObjectList<Pod> = call::get(client, path).await?.require_success()?.object()?;
    Ok(pods.items)
}

fn has_ready_condition(status: &PodStatus) -> bool {
    let mut conditions = status.conditions.iter().flatten();
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

fn uses_pod_network(spec: &PodSpec) -> bool {
    spec.host_network != Some(true)
}

fn dns_pod(pod: Pod) -> Option<DnsPod> {
    let spec = pod.spec?;
    let status = pod.status?;
    if !has_ready_condition(&status) || !uses_pod_network(&spec) {
        return None;
    }

    Some(DnsPod {
        node: spec.node_name?,
        address: SocketAddr::new(status.pod_ip?.parse().ok()?, DNS_PORT),
    })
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
        _ => Component::Replica,
    };

    let is_terminating = metadata.deletion_timestamp.is_some();

    let spec = spec?;
    let mut ports = spec
        .containers
        .iter()
        .flat_map(|container| &container.ports)
        .flatten();

    let port = ports.find(|port| port.name.as_deref() == Some("http"));
    let port = port.and_then(|port| u16::try_from(port.container_port).ok());
    let admin = status
        .pod_ip
        .as_ref()
        .and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, port?)));

    Some(SystemPod {
        name: metadata.name?,
        component,
        is_ready: has_ready_condition(&status) && !is_terminating,
        admin,
        uses_pod_network: uses_pod_network(&spec),
        node: spec.node_name.unwrap_or_default(),
        is_terminating,
        created_at: metadata.creation_timestamp.map(|time| time.0),
        template: labels.get("pod-template-hash").cloned(),
        report: NetworkReport::read(&status),
    })
}
