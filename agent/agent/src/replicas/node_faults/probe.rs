//! Probes the agents, the east-west gateways and some DNS pods once a second.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use agent_kubernetes::system_pods::{DnsPod, SystemPod};
use futures::future::{join, join_all};
use futures::{Stream, stream};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::view::{Outcome, PodProbe, Round};

/// Interval and timeout of the probes.
const INTERVAL: Duration = Duration::from_secs(1);
/// With DNS pods on three nodes, one of them is neither the local node nor the failed node.
const MAX_DNS_NODES: usize = 3;

/// The results of each round. The stream keeps a round that has begun, so `next` is cancel-safe.
pub(super) fn rounds(
    pods: watch::Receiver<Option<Vec<SystemPod>>>,
    dns_pods: watch::Receiver<Option<Vec<DnsPod>>>,
) -> Result<impl Stream<Item = Round>, reqwest::Error> {
    let http = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(INTERVAL)
        .build()?;

    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    Ok(stream::unfold(ticks, move |mut ticks| {
        let http = http.clone();
        let pods = pods.borrow().clone().unwrap_or_default();
        let dns_pods = dns_pods.borrow().clone().unwrap_or_default();

        async move {
            ticks.tick().await;
            Some((probe_all(&http, pods, dns_pods).await, ticks))
        }
    }))
}

async fn probe_all(http: &reqwest::Client, pods: Vec<SystemPod>, dns_pods: Vec<DnsPod>) -> Round {
    let pods = join_all(pods.into_iter().map(|pod| probe_pod(http, pod)));

    let by_node = BTreeMap::from_iter(dns_pods.into_iter().map(|pod| (pod.node, pod.address)));
    let dns_nodes = by_node.into_iter().take(MAX_DNS_NODES);
    let dns_nodes = join_all(dns_nodes.map(|(node, address)| probe_node(node, address)));

    let (pods, dns_nodes) = join(pods, dns_nodes).await;
    Round {
        pods: pods.into_iter().flatten().collect(),
        dns_nodes: dns_nodes.into_iter().collect(),
    }
}

async fn probe_pod(http: &reqwest::Client, pod: SystemPod) -> Option<PodProbe> {
    let address = pod.admin?;
    let request = http.get(format!("http://{address}/livez")).send();
    let (handshake, response) = join(connect(address), request).await;

    let outcome = match response {
        Ok(_) => Outcome::Responds,
        Err(_) => handshake,
    };
    Some(PodProbe { pod, outcome })
}

/// Returns the node, and whether its pod is reachable.
async fn probe_node(node: String, address: SocketAddr) -> (String, bool) {
    (node, connect(address).await != Outcome::Unreachable)
}

/// What the kernel of a pod shows, if its process does not respond.
async fn connect(address: SocketAddr) -> Outcome {
    match timeout(INTERVAL, TcpStream::connect(address)).await {
        Ok(Ok(_)) => Outcome::Hangs,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Outcome::Refuses,
        Ok(Err(_)) | Err(_) => Outcome::Unreachable,
    }
}
