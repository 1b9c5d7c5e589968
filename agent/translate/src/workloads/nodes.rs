//! Groups workloads by their node proxies.

use std::collections::BTreeSet;
use std::mem::replace;
use std::sync::Arc;

use agent_inject::ambient::{DEFAULT_NODE_NAMESPACE, NODE_PROXY};
use agent_ir::memo::Derived;
use agent_ir::{AmbientNode, AmbientNodes, Topology, Workload, Workloads, WorkloadsByKey};
use federation_model::Namespace;

/// The topology of a node, and the name of something on it.
type OnNode = (Arc<[Topology]>, Arc<str>);

/// The nodes with a node proxy, and the virtual machines.
#[derive(Debug, Default)]
pub(crate) struct NodeTable {
    workloads: WorkloadsByKey,
    /// By `namespace/name`.
    pods: Derived<WorkloadsByKey, OnNode, Arc<Workload>>,
    /// By the name of the pod.
    proxies: Derived<WorkloadsByKey, OnNode>,
    nodes: AmbientNodes,
}

impl NodeTable {
    pub(crate) fn update(
        &mut self,
        workloads: &Workloads,
        namespace: Option<&Namespace>,
    ) -> AmbientNodes {
        let workloads = workloads.by_key();
        let before = replace(&mut self.workloads, workloads.clone());
        for change in workloads.changes(&before) {
            if change.values().any(|workload| workload.is_machine()) {
                let machine = change.after.filter(|workload| workload.is_machine());
                self.nodes
                    .set(change.key, machine.map(|it| node(&[], [it])));
            }
        }

        let namespace = namespace.map_or(DEFAULT_NODE_NAMESPACE, Namespace::as_str);
        let old_proxies = self.proxies.table().clone();
        let proxies = self.proxies.update(workloads, |_, pod| {
            let key = || (pod.topology.as_slice().into(), Arc::clone(&pod.name));
            is_proxy(pod, namespace).then(|| (key(), ()))
        });

        let mut stale = BTreeSet::new();
        for (topology, name) in proxies.changed_keys(&old_proxies) {
            self.nodes.remove(name);
            stale.insert(Arc::clone(topology));
        }

        // Clusters without node proxies need no index of their pods.
        if proxies.is_empty() {
            self.pods = Derived::default();
            return self.nodes.clone();
        }

        let old_pods = self.pods.table().clone();
        let pods = self.pods.update(workloads, |key, pod| {
            Some((
                (pod.topology.as_slice().into(), Arc::clone(key)),
                Arc::clone(pod),
            ))
        });
        stale.extend(
            pods.changed_keys(&old_pods)
                .map(|(topology, _)| Arc::clone(topology)),
        );

        for topology in &stale {
            let locate = |(other, _): &OnNode| other.cmp(topology);
            for ((_, name), ()) in proxies.group(locate) {
                let pods = pods.group(locate).map(|(_, pod)| pod);
                self.nodes.set(name, Some(node(topology, pods)));
            }
        }

        self.nodes.clone()
    }
}

fn is_proxy(pod: &Workload, namespace: &str) -> bool {
    (pod.namespace.as_str(), pod.service_account.as_str()) == (namespace, NODE_PROXY)
        && !pod.mode.has_proxy()
        && !pod.topology.is_empty()
}

/// Pods without a network namespace of their own are left out.
fn node<'a>(
    topology: &[Topology],
    pods: impl IntoIterator<Item = &'a Arc<Workload>>,
) -> Arc<AmbientNode> {
    let by_uid = |pod: &Arc<Workload>| Some((pod.network.as_ref()?.uid.clone(), Arc::clone(pod)));
    Arc::new(AmbientNode {
        topology: topology.to_vec(),
        pods: pods.into_iter().filter_map(by_uid).collect(),
    })
}
