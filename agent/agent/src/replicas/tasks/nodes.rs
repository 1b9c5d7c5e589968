//! Starts the tasks that watch the agents and gateways on their nodes, and collects their problems.

use std::collections::BTreeSet;

use agent_kubernetes::lease::Role;
use agent_kubernetes::system_pods::{self, Component, SystemPod};
use federation_health::{FailureKind, LocalFailures};
use federation_kit::daemon::Process;
use tokio::sync::watch;

use crate::api_server::ApiServer;
use crate::replicas::node_faults::NodeFaults;
use crate::replicas::spreading::Spreading;

/// The results of the running tasks.
#[derive(Debug, Clone)]
pub(super) struct Nodes {
    pub(super) pods: watch::Receiver<Option<Vec<SystemPod>>>,
    pub(super) is_isolated: watch::Receiver<bool>,
    pub(super) unreachable: watch::Receiver<BTreeSet<String>>,
    shared: Vec<watch::Receiver<Option<String>>>,
}

impl Nodes {
    /// `name` is the pod of this replica.
    pub(super) fn start(
        api: &ApiServer,
        name: &str,
        role: &watch::Receiver<Role>,
        process: &Process,
    ) -> Self {
        let Process { tasks, drain, .. } = process;
        let namespace = api.namespace();

        let (sender, pods) = watch::channel(None);
        let list = system_pods::run(api.client(), namespace.to_owned(), sender, drain.clone());
        tasks.spawn("system pods", list);

        let (sender, dns_pods) = watch::channel(None);
        tasks.spawn(
            "DNS pods",
            system_pods::run_dns(api.client(), sender, drain.clone()),
        );

        let faults = NodeFaults {
            client: api.client(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            pods: pods.clone(),
            dns_pods,
            readiness: process.readiness.clone(),
            is_isolated: watch::Sender::new(false),
            unreachable: watch::Sender::default(),
        };
        let mut nodes = Self {
            pods,
            is_isolated: faults.is_isolated.subscribe(),
            unreachable: faults.unreachable.subscribe(),
            shared: Vec::new(),
        };
        tasks.spawn_fallible("node faults", faults.run(drain.clone()));

        for component in [Component::Replica, Component::Gateway] {
            let spreading = Spreading {
                client: api.client(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                component,
                role: role.clone(),
                pods: nodes.pods.clone(),
                unreachable: nodes.unreachable.clone(),
                problem: watch::Sender::default(),
            };
            nodes.shared.push(spreading.problem.subscribe());
            tasks.spawn("spreading", spreading.run(drain.clone()));
        }

        nodes
    }

    /// Adds the problems that the replica `name` sees.
    pub(super) fn add_failures(&self, name: &str, failures: &mut LocalFailures) {
        let pods = self.pods.borrow();
        let own = pods.iter().flatten().find(|pod| pod.name == name);
        let own_node = own.map_or(name, |pod| &pod.node);

        let unreachable = self.unreachable.borrow();
        let causes = unreachable.iter().map(|node| {
            format!(
                "the pods on {node} do not respond to the agent on {own_node}; check the node and \
                 its pod network, or drain it"
            )
        });
        failures.insert(FailureKind::NodeUnreachable, causes.collect());

        let causes = self.shared.iter().filter_map(|it| it.borrow().clone());
        failures.insert(FailureKind::ReplicasShareNode, causes.collect());
    }
}
