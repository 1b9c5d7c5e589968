//! Redirects the connections of the pods on this node to their sidecars, for pods without the
//! capability `NET_ADMIN`.
//!
//! It needs the process ids of the host, and the capabilities `NET_ADMIN`, `SYS_ADMIN` (to enter
//! network namespaces) and `SYS_PTRACE` (to find them).

use std::collections::BTreeMap;
use std::time::Duration;

use agent_inject::options::PodOptions;
use agent_inject::{ProxyUser, capture};
use agent_kubernetes::node_pods::{WaitingPod, WaitingPods};
use federation_kit::backoff::Backoff;
use federation_kit::netns::{self, Network, NetworkId};
use tokio::sync::watch;

/// The first and the longest delay until it looks again for the network namespaces of waiting pods.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// What was done for a pod: its network namespace, or the error. The namespace stays open, so that
/// the next one of the pod has another number.
type Done = BTreeMap<String, Result<Network, String>>;

/// Loads the rules of a pod into an empty network namespace.
///
/// # Errors
/// With the cause and the next step.
pub fn self_test() -> Result<(), String> {
    node_network()?;
    Network::with_rules(&capture::rules(
        &PodOptions::default(),
        ProxyUser::default().uid,
    ))
    .map(drop)
}

fn node_network() -> Result<NetworkId, String> {
    Network::of_node().map(|network| network.id).map_err(|error| {
        format!("no access to the processes of the node; hostPID and SYS_PTRACE are required: {error}")
    })
}

/// Runs until the sender has ended.
///
/// # Errors
/// If this process has no access to the processes of the node.
pub async fn run(mut waiting: watch::Receiver<WaitingPods>) -> Result<(), String> {
    let node = node_network()?;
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
            // A pod waits until Envoy's probe has passed. Until then, it can get another network
            // namespace.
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
        let last = done.get(&uid).map(Result::as_ref);
        if last.is_some_and(|last| last.is_ok_and(|last| last.id == network.id)) {
            continue;
        }

        let result = redirect(pod, &network);
        match &result {
            Ok(()) => tracing::info!(pod = pod.name, "connections are redirected to the sidecar"),
            Err(error) if last.and_then(Result::err) == Some(error) => {}
            Err(error) => tracing::error!(
                pod = pod.name,
                error,
                "the pod waits: cannot redirect its connections, retrying"
            ),
        }

        done.insert(uid, result.map(|()| network));
    }
}

fn redirect(pod: &WaitingPod, network: &Network) -> Result<(), String> {
    network.nft(pod.rules.as_ref().map_err(String::clone)?)
}
