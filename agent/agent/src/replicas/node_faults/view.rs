//! What one replica concludes from its probes and from the reports of the other replicas. Pure.
//!
//! The probes alone cannot tell a dead node from a broken link, or from a fault of the local node.
//! A dead node writes no report, and a replica that is cut off reaches no third node.

use std::collections::{BTreeMap, BTreeSet};

use agent_kubernetes::system_pods::{Component, NetworkReport, SystemPod};

/// After this number of failed rounds, a replica reports a node.
const ROUNDS_TO_REPORT: u32 = 2;
/// After this number, it removes pods. By then, a replica on that node has reported too.
const ROUNDS_TO_REMOVE: u32 = 4;
/// The list of pods shows a removal within this number of rounds.
const ROUNDS_TO_APPLY: u32 = 2;
/// For so many rounds after an eviction, the node stays a problem even without pods, and no other
/// gateway is evicted from it.
const ROUNDS_AFTER_EVICTION: u32 = 300;

/// The results of one round of probes.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) pods: Vec<PodProbe>,
    /// Whether the DNS pod of each probed node is reachable.
    pub(super) dns_nodes: BTreeMap<String, bool>,
}

#[derive(Debug)]
pub(super) struct PodProbe {
    pub(super) pod: SystemPod,
    pub(super) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Responds,
    /// Its kernel accepts the connection, and its process does not respond.
    Hangs,
    /// Its process does not listen.
    Refuses,
    Unreachable,
}

/// A pod that must leave its Services.
#[derive(Debug, Clone, Copy)]
pub(super) struct Removal<'a> {
    pub(super) pod: &'a SystemPod,
    pub(super) kind: RemovalKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalKind {
    /// Lasts while the kubelet is down.
    Mark,
    /// For a gateway whose kubelet runs. A gateway cannot know whether it is the last one, so it
    /// never fails its own readiness. A new gateway on the same node reaches no agent, and stays
    /// unready.
    Evict,
}

/// The state of the pods and of the other nodes. It has only those that have responded before,
/// because a NetworkPolicy can hide the others.
#[derive(Debug, Default)]
pub(super) struct NetworkView {
    pods: BTreeMap<String, PodState>,
    nodes: BTreeMap<String, NodeState>,
    dns_nodes: BTreeSet<String>,
    /// Whether the last round has reached a pod on another node.
    is_connected: bool,
    /// The nodes on which all pods hang.
    frozen_nodes: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, Default)]
struct PodState {
    failed_rounds: u32,
    /// The value of `failed_rounds` at the last removal.
    removed_at: Option<u32>,
}

#[derive(Debug, Clone, Copy, Default)]
struct NodeState {
    /// Consecutive rounds in which none of its pods was reachable.
    failed_rounds: u32,
    /// What is left of [`ROUNDS_AFTER_EVICTION`].
    eviction_rounds: u32,
}

impl NetworkView {
    /// `own` is the pod of this replica.
    pub(super) fn record(&mut self, own: &str, round: &Round) {
        let Some(own) = round.pods.iter().find(|probe| probe.pod.name == own) else {
            return;
        };

        self.record_nodes(&own.pod.node, round);
        self.record_pods(round);

        let (hanging, others): (Vec<_>, Vec<_>) = round.pods.iter().partition(|probe| {
            let state = self.pods.get(&probe.pod.name);
            probe.outcome == Outcome::Hangs
                && state.is_some_and(|it| it.failed_rounds >= ROUNDS_TO_REMOVE)
        });
        self.frozen_nodes = hanging.iter().map(|it| it.pod.node.clone()).collect();
        for probe in others {
            self.frozen_nodes.remove(&probe.pod.node);
        }
    }

    fn record_nodes(&mut self, own_node: &str, round: &Round) {
        let probes = round.pods.iter().filter(|it| it.pod.uses_pod_network);
        let mut reached = BTreeSet::new();
        let mut probed = BTreeSet::new();

        self.dns_nodes
            .retain(|node| round.dns_nodes.contains_key(node));
        for (node, is_reachable) in &round.dns_nodes {
            if *is_reachable && node != own_node {
                self.dns_nodes.insert(node.clone());
                reached.insert(node.clone());
            }
        }

        for PodProbe { pod, outcome } in probes {
            if *outcome != Outcome::Unreachable {
                reached.insert(pod.node.clone());
            }
            // A terminating pod loses its address before it disappears from the list.
            if !pod.is_terminating || self.has_failed(&pod.node, ROUNDS_TO_REPORT) {
                probed.insert(pod.node.as_str());
            }
        }

        self.nodes.retain(|name, node| {
            node.failed_rounds = node.failed_rounds.saturating_add(1);
            node.eviction_rounds = node.eviction_rounds.saturating_sub(1);
            probed.contains(name.as_str()) || node.eviction_rounds > 0
        });

        reached.remove(own_node);
        self.is_connected = !reached.is_empty();
        self.nodes
            .extend(reached.into_iter().map(|name| (name, NodeState::default())));
    }

    fn record_pods(&mut self, round: &Round) {
        let before = std::mem::take(&mut self.pods);

        for PodProbe { pod, outcome } in &round.pods {
            let mut state = PodState::default();
            if *outcome != Outcome::Responds {
                match before.get(&pod.name) {
                    Some(known) => state = *known,
                    None if self.has_failed(&pod.node, ROUNDS_TO_REPORT) => {}
                    None => continue,
                }
                state.failed_rounds = state.failed_rounds.saturating_add(1);
            }
            self.pods.insert(pod.name.clone(), state);
        }
    }

    pub(super) fn record_removal(&mut self, Removal { pod, kind }: &Removal<'_>) {
        if let Some(state) = self.pods.get_mut(&pod.name) {
            state.removed_at = Some(state.failed_rounds);
        }

        if *kind == RemovalKind::Evict
            && let Some(node) = self.nodes.get_mut(&pod.node)
        {
            node.eviction_rounds = ROUNDS_AFTER_EVICTION;
        }
    }

    /// What the other replicas must know; `None` while all nodes are reachable.
    pub(super) fn report(&self) -> Option<NetworkReport> {
        let unreachable = self.nodes_failed_for(ROUNDS_TO_REPORT);
        if unreachable.is_empty() {
            return None;
        }

        Some(NetworkReport {
            unreachable,
            is_connected: self.is_connected,
        })
    }

    /// The nodes that operators are told about.
    pub(super) fn failed_nodes(&self) -> BTreeSet<String> {
        &self.nodes_failed_for(ROUNDS_TO_REMOVE) | &self.frozen_nodes
    }

    /// Whether this replica must leave its Services. That needs a ready replica whose network
    /// works, so the last working replica stays.
    pub(super) fn is_isolated(&self, own: &SystemPod, pods: &[SystemPod]) -> bool {
        !self.is_connected && reports_about(own, pods).any(|(_, report)| report.is_connected)
    }

    /// The ready pods that do not respond, and whose traffic another pod can take.
    pub(super) fn removals<'a>(&self, own: &SystemPod, pods: &'a [SystemPod]) -> Vec<Removal<'a>> {
        // One fault of the local node is more likely than faults of two other nodes.
        let other_nodes = BTreeSet::from_iter(self.nodes.keys().chain(&self.dns_nodes));
        let may_be_isolated = !self.is_connected && other_nodes.len() > 1;
        if may_be_isolated || self.is_isolated(own, pods) {
            return Vec::new();
        }

        let candidates = pods
            .iter()
            .filter(|pod| pod.is_ready && self.has_spare(pod, pods));
        candidates
            .filter_map(|pod| {
                let report = reports_about(own, pods).find(|(author, _)| author.node == pod.node);
                let kind = self.removal(pod, report.map(|(_, report)| report))?;
                Some(Removal { pod, kind })
            })
            .collect()
    }

    /// `report` comes from a replica on the node of the pod, which cannot reach this replica.
    fn removal(&self, pod: &SystemPod, report: Option<&NetworkReport>) -> Option<RemovalKind> {
        let state = self.pods.get(&pod.name)?;
        let is_applying = state
            .removed_at
            .is_some_and(|at| state.failed_rounds.saturating_sub(at) < ROUNDS_TO_APPLY);
        if state.failed_rounds < ROUNDS_TO_REMOVE || is_applying {
            return None;
        }

        // Both nodes run, and neither is known to be worse off.
        if report.is_some_and(|report| report.is_connected || !self.is_connected) {
            return None;
        }

        // The pod is ready again, so its kubelet reaches it. This replica can be the one at fault.
        let is_reverted = state.removed_at.is_some();
        let is_cut_off = self.is_connected && self.has_failed(&pod.node, ROUNDS_TO_REPORT);
        if is_reverted && !is_cut_off {
            return None;
        }

        let is_running = is_reverted || report.is_some();
        let may_evict = self
            .nodes
            .get(&pod.node)
            .is_some_and(|it| it.eviction_rounds == 0);
        if pod.component == Component::Gateway && is_cut_off && is_running && may_evict {
            Some(RemovalKind::Evict)
        } else {
            Some(RemovalKind::Mark)
        }
    }

    fn has_spare(&self, pod: &SystemPod, pods: &[SystemPod]) -> bool {
        let responds = |name| self.pods.get(name).is_some_and(|it| it.failed_rounds == 0);
        pods.iter().any(|other| {
            other.component == pod.component && other.is_ready && responds(&other.name)
        })
    }

    fn has_failed(&self, node: &str, rounds: u32) -> bool {
        self.nodes
            .get(node)
            .is_some_and(|it| it.failed_rounds >= rounds)
    }

    fn nodes_failed_for(&self, rounds: u32) -> BTreeSet<String> {
        let names = self.nodes.keys();
        names
            .filter(|name| self.has_failed(name, rounds))
            .cloned()
            .collect()
    }
}

/// The ready replicas that cannot reach the node of `own`, with their reports.
fn reports_about<'a>(
    own: &'a SystemPod,
    pods: &'a [SystemPod],
) -> impl Iterator<Item = (&'a SystemPod, &'a NetworkReport)> {
    let ready = pods.iter().filter(|pod| pod.is_ready);
    ready
        .filter_map(|pod| Some((pod, pod.report.as_ref()?)))
        .filter(|(_, report)| report.unreachable.contains(&own.node))
}

#[cfg(test)]
mod tests;
