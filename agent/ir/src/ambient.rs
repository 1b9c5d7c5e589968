//! The pods that node proxies serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::machine::Registration;
use federation_model::SharedMap;
use federation_model::export::Protocol;
use serde::{Deserialize, Serialize};

use crate::{Ir, Topology, Workload};

/// The host in the SNI of a connection that names no service.
pub const POD_HOST: &str = "pod";

/// The nodes by the pods of their proxies. A node has two during an upgrade. A virtual machine is a
/// node with one pod, under `namespace/name` of that pod.
pub type AmbientNodes = SharedMap<Arc<str>, Arc<AmbientNode>>;

/// A node with a proxy.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AmbientNode {
    /// Its name and its zone.
    pub topology: Vec<Topology>,
    /// Its pods by UID, also those outside of the mesh, which can still have rules.
    pub pods: BTreeMap<String, Arc<Workload>>,
}

/// What the redirection of a pod depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodNetwork {
    /// The UID of the pod.
    pub uid: String,
    /// Its annotations of Isthmus.
    pub annotations: BTreeMap<String, String>,
    /// The ports of its probes and lifecycle hooks.
    pub probe_ports: BTreeSet<u16>,
    /// For NetworkPolicies. Node proxies do not get them.
    #[serde(skip)]
    pub named_ports: BTreeSet<NamedPort>,
    /// Whether it has a sidecar of any mesh, or is a gateway.
    pub has_proxy: bool,
    /// Whether it has the init container that waits for the rules.
    pub waits_for_rules: bool,
    /// Whether its connections are redirected, according to its pod condition.
    pub condition: Option<bool>,
    /// Set for a virtual machine.
    pub machine: Option<Registration>,
}

/// A port of a container that has a name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamedPort {
    pub name: String,
    pub protocol: Protocol,
    pub number: u16,
}

impl Ir {
    /// The virtual machine `namespace/machine:name`.
    pub fn machine(&self, name: &str) -> Option<(&Workload, &Registration)> {
        let pod = self.nodes.get(name)?.pods.values().next()?;
        Some((pod, pod.network.as_ref()?.machine.as_ref()?))
    }

    /// Whether the node of a pod has a node proxy.
    pub fn has_node_proxy(&self, pod: &Workload) -> bool {
        let Some(network) = &pod.network else {
            return false;
        };
        let mut nodes = self.nodes.values();
        nodes.any(|node| node.pods.contains_key(&network.uid))
    }

    /// The ambient pods (`namespace/name`) without the init container that waits for the rules.
    pub fn ambient_pods_without_wait(&self) -> BTreeSet<String> {
        let pods = self.nodes.values().flat_map(|node| node.pods.values());
        let waits = |pod: &Workload| {
            pod.network
                .as_ref()
                .is_some_and(|network| network.waits_for_rules)
        };

        pods.filter(|pod| pod.mode.is_ambient() && !waits(pod))
            .map(|pod| pod.key())
            .collect()
    }
}

impl PodNetwork {
    /// Whether no connection reaches the application without the node proxy.
    pub fn is_redirected(&self) -> bool {
        self.condition.unwrap_or(self.waits_for_rules)
    }
}

/// The host in the SNI for a pod, if `host` can be an address or a wildcard. Unlike Envoy, rustls
/// rejects these.
pub fn server_name(pod: Option<&Arc<Workload>>, host: impl ToString) -> String {
    if pod.is_some_and(|pod| pod.mode.is_ambient()) {
        POD_HOST.to_owned()
    } else {
        host.to_string()
    }
}
