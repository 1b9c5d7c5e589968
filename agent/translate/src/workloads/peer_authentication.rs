//! Which pods accept connections with and without mTLS, by their PeerAuthentications.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::{MeshPeer, PortSet};
use agent_objects::{ObjectKey, PeerAuthentication, PeerMode, Table};
use agent_policy::{RootNamespaces, matches_labels};
use federation_model::{Namespace, SpiffeId, TrustDomain};

use crate::cluster::{MeshObjects, MeshPod};

/// The PeerAuthentications of a cluster. The smallest scope applies: workload, namespace, all namespaces.
#[derive(Debug)]
pub struct PeerPolicies<'a> {
    /// The oldest of each scope first.
    all: Vec<(&'a ObjectKey, &'a PeerAuthentication)>,
    /// Policies of these namespaces without a selector apply to all namespaces.
    root: &'a RootNamespaces,
}

/// The pods with a sidecar, by address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peers(pub BTreeMap<IpAddr, MeshPeer>);

impl Peers {
    /// The pods of the mesh. Their sidecars do not see the ports that are excluded.
    pub fn new(objects: &MeshObjects, policies: &PeerPolicies<'_>, trust_domain: &TrustDomain) -> Self {
        let mut peers = BTreeMap::new();
        for (key, pod) in &objects.pods {
            let Ok(id) = SpiffeId::workload(trust_domain, &pod.namespace, &pod.service_account) else {
                continue;
            };
            let peer = MeshPeer {
                id,
                mtls: policies.ports(pod, |mode| mode != PeerMode::Disable).and(&pod.inbound_ports),
                required: policies.required(pod),
                is_ambient: objects.ambient.contains_key(key),
                labels: Arc::clone(&pod.labels),
            };
            peers.extend(pod.addresses.iter().map(|address| (*address, peer.clone())));
        }
        Self(peers)
    }

    /// The identity for connections with mTLS to an address; `None` if it expects none.
    pub fn identity(&self, address: &SocketAddr) -> Option<&SpiffeId> {
        let peer = self.0.get(&address.ip())?;
        peer.mtls.contains(address.port()).then_some(&peer.id)
    }
}

impl<'a> PeerPolicies<'a> {
    /// The policies, with the root namespaces.
    pub fn new(policies: &'a Table<PeerAuthentication>, root: &'a RootNamespaces) -> Self {
        let mut all: Vec<_> = policies.iter().map(|(key, policy)| (key, policy.as_ref())).collect();
        all.sort_by_key(|(key, policy)| (&policy.created, *key));
        Self { all, root }
    }

    /// The ports of a pod that accept only mTLS.
    pub fn required(&self, pod: &MeshPod) -> PortSet {
        self.ports(pod, |mode| mode == PeerMode::Strict)
    }

    /// The same for pods with these labels, which may not exist yet.
    pub fn required_by_labels(&self, namespace: &str, labels: &BTreeMap<String, String>) -> PortSet {
        let Ok(namespace) = namespace.parse() else { return PortSet::default() };
        let pod = MeshPod {
            workload: Default::default(),
            namespace,
            service_account: String::new(),
            addresses: Vec::new(),
            labels: Arc::new(labels.clone()),
            inbound_ports: PortSet::all(),
            node: None,
            gateway: None,
            network: None,
        };
        self.required(&pod)
    }

    /// The ports of a pod with such a mode.
    fn ports(&self, pod: &MeshPod, has: impl Fn(PeerMode) -> bool) -> PortSet {
        let by_default = has(self.default_mode(pod));
        let ports: &BTreeMap<u16, Option<PeerMode>> = match self.workload(pod) {
            Some(policy) => &policy.ports,
            None => &BTreeMap::new(),
        };
        let differs =
            |(_, mode): &(&u16, &Option<PeerMode>)| mode.is_some_and(|mode| has(mode) != by_default);
        PortSet { by_default, exceptions: ports.iter().filter(differs).map(|(port, _)| *port).collect() }
    }

    /// The policy that selects the pod.
    fn workload(&self, pod: &MeshPod) -> Option<&'a PeerAuthentication> {
        let selects = |policy: &PeerAuthentication| {
            !policy.selector.is_empty() && matches_labels(&policy.selector, &pod.labels)
        };
        self.find(&pod.namespace, selects)
    }

    fn default_mode(&self, pod: &MeshPod) -> PeerMode {
        let of_namespace = |namespace| self.find(namespace, |policy| policy.selector.is_empty());
        let namespaces = [&pod.namespace].into_iter().chain(self.root.iter());
        self.workload(pod)
            .into_iter()
            .chain(namespaces.filter_map(of_namespace))
            .find_map(|policy| policy.mode)
            .unwrap_or(PeerMode::Permissive)
    }

    fn find(
        &self,
        namespace: &Namespace,
        applies: impl Fn(&PeerAuthentication) -> bool,
    ) -> Option<&'a PeerAuthentication> {
        let mut of_namespace = self.all.iter().filter(|(key, _)| *key.namespace == *namespace.as_str());
        of_namespace.find(|(_, policy)| applies(policy)).map(|(_, policy)| *policy)
    }
}
