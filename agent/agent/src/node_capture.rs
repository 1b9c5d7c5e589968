//! Redirects the connections of the pods on this node to their sidecars, for pods without the capability `NET_ADMIN`.
//!
//! It needs the process ids of the host, and the capabilities `NET_ADMIN`, `SYS_ADMIN` (to enter network namespaces) and
//! `SYS_PTRACE` (to find them).

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use agent_kubernetes::node_pods::{WaitingPod, WaitingPods};
use federation_kit::backoff::Backoff;
use federation_kit::netns::{self, Network, NetworkId};
use tokio::sync::watch;

/// The first and the longest delay until it looks again for the network namespaces of waiting pods.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// What was done for a pod: its network namespace, or the error.
type Done = BTreeMap<String, Result<NetworkId, String>>;

/// Runs until the sender has ended.
///
/// # Errors
/// If this process has no access to the processes of the node.
pub async fn run(mut waiting: watch::Receiver<WaitingPods>) -> io::Result<()> {
    let node = Network::of_node()?.id;
    let mut done = Done::new();
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    loop {
        let pods = waiting.borrow_and_update().clone();
        done.retain(|uid, _| pods.contains_key(uid));
        // This takes milliseconds, and the process has nothing else to do.
        redirect_all(&pods, node, &mut done);
        tokio::select! {
            changed = waiting.changed() => match changed {
                Ok(()) => backoff.reset(),
                Err(_) => return Ok(()),
            },
            // A pod waits until Envoy's probe has passed. Until then, it can get another network namespace.
            () = backoff.wait(), if !pods.is_empty() => {}
        }
    }
}

fn redirect_all(pods: &WaitingPods, node: NetworkId, done: &mut Done) {
    if pods.is_empty() {
        return;
    }
    for (uid, network) in netns::find(pods.keys(), node) {
        let Some(pod) = pods.get(&uid) else { continue };
        if done.get(&uid) == Some(&Ok(network.id)) {
            continue;
        }
        let id = network.id;
        let result = redirect(pod, network).map(|()| id);
        if done.get(&uid) != Some(&result) {
            match &result {
                Ok(_) => tracing::info!(pod = pod.name, "connections are redirected to the sidecar"),
                Err(error) => tracing::error!(
                    pod = pod.name,
                    error,
                    "the pod waits: cannot redirect its connections, retrying"
                ),
            }
        }
        done.insert(uid, result);
    }
}

fn redirect(pod: &WaitingPod, network: Network) -> Result<(), String> {
    network.nft(pod.rules.as_ref().map_err(String::clone)?)
}
