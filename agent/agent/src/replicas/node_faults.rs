//! Keeps traffic away from the agents and east-west gateways of a node that is dead or cut off.
//! Kubernetes needs about 50 s for a dead node, and never notices a broken pod network.
//!
//! Every replica does this, because the leader can be on that node.

mod probe;
mod view;

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::system_pods::{self, DnsPod, SystemPod};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::readiness::{Readiness, ReadinessGate};
use futures::StreamExt;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::timeout;

use self::view::{NetworkView, Removal, RemovalKind};

/// Limits each write, because the probes wait for it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The task of one replica.
pub(crate) struct NodeFaults {
    pub(crate) client: Client,
    pub(crate) namespace: String,
    /// The pod of this replica.
    pub(crate) name: String,
    pub(crate) pods: watch::Receiver<Option<Vec<SystemPod>>>,
    pub(crate) dns_pods: watch::Receiver<Option<Vec<DnsPod>>>,
    pub(crate) readiness: Readiness,
    /// Receives whether the node of this replica is cut off.
    pub(crate) is_isolated: watch::Sender<bool>,
    /// Receives the nodes that this replica cannot reach.
    pub(crate) unreachable: watch::Sender<BTreeSet<String>>,
}

impl NodeFaults {
    /// Runs until the drain.
    ///
    /// # Errors
    /// If the HTTP client cannot be created.
    pub(crate) async fn run(mut self, drain: DrainWatcher) -> Result<(), reqwest::Error> {
        let mut rounds = pin!(probe::rounds(self.pods.clone(), self.dns_pods.clone())?);
        let mut view = NetworkView::default();
        let mut gate = None;

        loop {
            tokio::select! {
                Some(round) = rounds.next() => view.record(&self.name, &round),
                // A pod that its kubelet has made ready again must not wait for the next round.
                Ok(()) = self.pods.changed() => {}
                () = drain.wait() => return Ok(()),
            }

            let pods = self.pods.borrow_and_update().clone().unwrap_or_default();
            let Some(own) = pods.iter().find(|pod| pod.name == self.name) else {
                continue;
            };

            self.set_isolated(view.is_isolated(own, &pods), &mut gate);
            send_if_changed(&self.unreachable, view.failed_nodes());
            self.report(&view, own).await;

            let removals = view.removals(own, &pods);
            let done = join_all(removals.into_iter().map(|it| self.remove(it))).await;
            for removal in done.into_iter().flatten() {
                view.record_removal(&removal);
            }
        }
    }

    fn set_isolated(&self, is_isolated: bool, gate: &mut Option<ReadinessGate>) {
        if !send_if_changed(&self.is_isolated, is_isolated) {
            return;
        }

        if is_isolated {
            tracing::warn!("this node is cut off from the pod network, leaving the Services");
            *gate = Some(
                self.readiness
                    .register("a pod network that reaches other nodes"),
            );
        } else {
            tracing::info!("returning to the Services");
            *gate = None;
        }
    }

    async fn report(&self, view: &NetworkView, own: &SystemPod) {
        let report = view.report();
        if report == own.report {
            return;
        }

        let write =
            system_pods::write_report(&self.client, &self.namespace, &self.name, report.as_ref());
        if let Ok(Err(error)) = timeout(WRITE_TIMEOUT, write).await {
            tracing::warn!(error = %chain(&error), "cannot report the state of the pod network");
        }
    }

    /// Returns what was done. A pod that cannot be evicted is marked instead.
    async fn remove<'a>(&self, removal: Removal<'a>) -> Option<Removal<'a>> {
        let pod = removal.pod.name.as_str();
        let node = removal.pod.node.as_str();

        if removal.kind == RemovalKind::Evict {
            let eviction = system_pods::evict(&self.client, &self.namespace, pod);
            match timeout(WRITE_TIMEOUT, eviction).await.ok()? {
                Ok(()) => {
                    tracing::warn!(pod, node, "evicted a gateway whose node is cut off");
                    return Some(removal);
                }
                Err(error) => tracing::warn!(pod, error = %chain(&error), "cannot evict a gateway"),
            }
        }

        let message = format!("no response to {}", self.name);
        let mark = system_pods::mark_not_ready(&self.client, &self.namespace, pod, &message);
        if let Err(error) = timeout(WRITE_TIMEOUT, mark).await.ok()? {
            tracing::warn!(pod, error = %chain(&error), "cannot mark an unresponsive pod as not ready");
            return None;
        }

        tracing::warn!(pod, node, "removed an unresponsive pod from its Services");
        Some(Removal {
            kind: RemovalKind::Mark,
            ..removal
        })
    }
}
