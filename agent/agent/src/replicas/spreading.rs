//! Moves a replica when all agents, or all east-west gateways, run on one node. The scheduler
//! spreads only new pods, so the maintenance of nodes can leave them together.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::lease::Role;
use agent_kubernetes::system_pods::{self, Component, OtherNodes, SystemPod};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// How often the nodes are read while the replicas share one.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The same if no other node fits, as in a cluster with one node.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long another node must be available before the first eviction.
const FIRST_DELAY: Duration = Duration::from_secs(10);
/// The scheduler can choose the same node again, for example if the others are full. Each eviction
/// of a gateway ends its connections, so the delay grows fast.
const DELAY_FACTOR: u32 = 20;
const MAX_DELAY: Duration = Duration::from_secs(24 * 3_600);

/// The task for one component. Only the leader acts.
pub(crate) struct Spreading {
    pub(crate) client: Client,
    pub(crate) namespace: String,
    /// The pod of this replica.
    pub(crate) name: String,
    pub(crate) component: Component,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) pods: watch::Receiver<Option<Vec<SystemPod>>>,
    /// A new pod could land on one of these nodes, so none is evicted while there are any.
    pub(crate) unreachable: watch::Receiver<BTreeSet<String>>,
    /// Receives the cause for `isthmus check`.
    pub(crate) problem: watch::Sender<Option<String>>,
}

/// When the next eviction is due.
#[derive(Debug, Default)]
struct Schedule {
    /// Evictions since the replicas were last apart.
    evictions: u32,
    movable_since: Option<Instant>,
}

impl Schedule {
    fn is_due(&mut self, is_movable: bool, now: Instant) -> bool {
        if !is_movable {
            self.movable_since = None;
            return false;
        }

        let delay = FIRST_DELAY.saturating_mul(DELAY_FACTOR.saturating_pow(self.evictions));
        now >= *self.movable_since.get_or_insert(now) + delay.min(MAX_DELAY)
    }

    fn record_eviction(&mut self) {
        self.evictions = self.evictions.saturating_add(1);
        self.movable_since = None;
    }
}

impl Spreading {
    /// Runs until the drain.
    pub(crate) async fn run(mut self, drain: DrainWatcher) {
        let mut schedule = Schedule::default();

        let reconcile = async {
            loop {
                let delay = self.reconcile(&mut schedule).await;
                tokio::select! {
                    Ok(()) = self.pods.changed() => {}
                    Ok(()) = self.role.changed() => {}
                    () = sleep(delay) => {}
                }
            }
        };

        tokio::select! {
            () = reconcile => {}
            () = drain.wait() => {}
        }
    }

    /// Returns when to look again.
    async fn reconcile(&self, schedule: &mut Schedule) -> Duration {
        let mut pods = self.pods.borrow().clone().unwrap_or_default();
        pods.retain(|pod| pod.component == self.component);
        if is_spread(&pods) {
            *schedule = Schedule::default();
        }

        let is_leader = self.role.borrow().writes();
        let (true, Some(pod)) = (is_leader, pod_to_move(&pods, &self.name)) else {
            schedule.movable_since = None;

            // After an eviction, the problem lasts until the new pod is ready.
            let is_moving = is_leader && schedule.evictions > 0 && pods.len() > 1;
            if !is_moving {
                send_if_changed(&self.problem, None);
            }
            return IDLE_POLL_INTERVAL;
        };

        let others = match system_pods::other_nodes(&self.client, &self.namespace, &pod.name).await
        {
            Ok(others) => others,
            Err(error) => {
                tracing::warn!(error = %chain(&error), "cannot list the nodes");
                return IDLE_POLL_INTERVAL;
            }
        };
        send_if_changed(&self.problem, describe(pod, others, schedule.evictions));

        let is_movable = others == OtherNodes::Available
            && is_settled(&pods)
            && self.unreachable.borrow().is_empty();
        if schedule.is_due(is_movable, Instant::now()) {
            self.evict(pod, schedule).await;
        }

        match others {
            OtherNodes::None => IDLE_POLL_INTERVAL,
            OtherNodes::Unavailable | OtherNodes::Available => POLL_INTERVAL,
        }
    }

    async fn evict(&self, pod: &SystemPod, schedule: &mut Schedule) {
        match system_pods::evict(&self.client, &self.namespace, &pod.name).await {
            Ok(()) => {
                tracing::info!(
                    pod = pod.name,
                    node = pod.node,
                    "evicted a replica that shares its node"
                );
                schedule.record_eviction();
            }
            Err(error) => {
                tracing::warn!(pod = pod.name, error = %chain(&error), "cannot evict a replica that shares its node");
                schedule.movable_since = None;
            }
        }
    }
}

fn is_spread(pods: &[SystemPod]) -> bool {
    let ready = pods.iter().filter(|pod| pod.is_ready);
    BTreeSet::from_iter(ready.map(|pod| &pod.node)).len() > 1
}

/// Whether no rollout, drain or restart is in progress.
fn is_settled(pods: &[SystemPod]) -> bool {
    let templates = BTreeSet::from_iter(pods.iter().map(|pod| &pod.template));
    templates.len() == 1 && pods.iter().all(|pod| pod.is_ready)
}

/// `None` unless several pods share the only node. The newest pod has the fewest old connections,
/// and a slow load balancer may not use it yet. The leader stays.
fn pod_to_move<'a>(pods: &'a [SystemPod], leader: &str) -> Option<&'a SystemPod> {
    let staying = Vec::from_iter(pods.iter().filter(|pod| !pod.is_terminating));
    let nodes = BTreeSet::from_iter(staying.iter().map(|pod| &pod.node));
    if nodes.len() > 1 || staying.iter().filter(|pod| pod.is_ready).count() < 2 {
        return None;
    }

    let others = staying.into_iter().filter(|pod| pod.name != leader);
    others.max_by_key(|pod| pod.created_at)
}

fn describe(pod: &SystemPod, others: OtherNodes, evictions: u32) -> Option<String> {
    let next = match others {
        OtherNodes::None => return None,
        OtherNodes::Unavailable => "uncordon or repair another node",
        OtherNodes::Available if evictions == 0 => "the agent is about to move one",
        OtherNodes::Available => {
            "a new pod has returned to it; free resources on another node, and delete one pod"
        }
    };

    let component = match pod.component {
        Component::Gateway => "east-west gateways",
        Component::Replica => "agents",
    };
    Some(format!(
        "all {component} run on the node {}; {next}",
        pod.node
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::testing::ready_pod;

    #[test]
    fn follower_moves_only_if_all_replicas_share_a_node() {
        let moved = |pods: &[SystemPod]| pod_to_move(pods, "agent-a-2").map(|pod| pod.name.clone());
        let [first, leader, other] = ["agent-a-1", "agent-a-2", "agent-b"].map(ready_pod);
        let starting = SystemPod {
            is_ready: false,
            ..other.clone()
        };
        let terminating = SystemPod {
            is_terminating: true,
            ..starting.clone()
        };

        assert_eq!(moved(std::slice::from_ref(&first)), None);
        assert_eq!(moved(&[leader.clone(), other]), None);
        assert_eq!(moved(&[first.clone(), leader.clone(), starting]), None);

        let after_drain = [first, leader, terminating];
        assert_eq!(moved(&after_drain).as_deref(), Some("agent-a-1"));
        assert!(!is_settled(&after_drain) && is_settled(&after_drain[..2]));
    }

    #[test]
    fn evictions_that_do_not_help_become_rare() {
        let mut schedule = Schedule::default();
        let start = Instant::now();

        let mut evicted_at = Vec::new();
        for seconds in (0..200_000).step_by(10) {
            if schedule.is_due(true, start + Duration::from_secs(seconds)) {
                schedule.record_eviction();
                evicted_at.push(seconds);
            }
        }
        assert_eq!(evicted_at, [10, 220, 4_230, 84_240, 170_650]);
    }
}
