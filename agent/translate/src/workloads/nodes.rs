//! Groups workloads by their node proxies.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_inject::ambient::{DEFAULT_NODE_NAMESPACE, NODE_PROXY};
use agent_ir::{AmbientNode, AmbientNodes, Workload, Workloads};

use crate::cluster::AmbientSettings;

pub(crate) fn ambient_nodes(
    workloads: &Workloads,
    settings: Option<&AmbientSettings>,
) -> AmbientNodes {
    let namespace = settings.map_or(DEFAULT_NODE_NAMESPACE, |settings| settings.nodes.as_str());
    let is_proxy = |pod: &&Arc<Workload>| {
        (pod.namespace.as_str(), pod.service_account.as_str()) == (namespace, NODE_PROXY)
            && !pod.mode.has_proxy()
            && !pod.topology.is_empty()
    };

    let proxies = workloads.iter().filter(is_proxy);
    let mut pods: BTreeMap<_, _> = proxies
        .clone()
        .map(|proxy| (&proxy.topology, BTreeMap::new()))
        .collect();
    let mut nodes = AmbientNodes::new();

    for workload in workloads.iter() {
        let Some(network) = &workload.network else {
            continue;
        };

        let entry = [(network.uid.clone(), Arc::clone(workload))];

        if network.machine.is_some() {
            nodes.insert(
                workload.key(),
                AmbientNode {
                    topology: Vec::new(),
                    pods: entry.into(),
                }
                .into(),
            );
        } else if let Some(of_node) = pods.get_mut(&workload.topology) {
            of_node.extend(entry);
        }
    }

    for proxy in proxies {
        let pods = pods.get(&proxy.topology).cloned().unwrap_or_default();
        nodes.insert(
            proxy.name.to_string(),
            AmbientNode {
                topology: proxy.topology.clone(),
                pods,
            }
            .into(),
        );
    }

    nodes
}
