//! The pods and virtual machines of the local cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_policy::Source;
use federation_model::{
    AppProtocol, Namespace, ServiceId, SharedMap, SpiffeId, TrustDomain, UnixMillis,
};

use crate::{PodNetwork, Topology, WorkloadClass};

/// A pod or a virtual machine, with or without a proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Workload {
    /// The namespace of the Pod or WorkloadEntry.
    pub namespace: Namespace,
    /// The name of the Pod, or `machine:` and the name of the WorkloadEntry.
    pub name: Arc<str>,
    /// The name of its service account.
    pub service_account: String,
    /// The identity of that account.
    pub id: SpiffeId,
    /// Empty while a pod starts, and after its end.
    pub addresses: Vec<IpAddr>,
    /// Whether they come from the network of the nodes, as with the CNIs of AWS and Azure.
    pub is_in_node_network: bool,
    /// For an ambient pod, they include the waypoint of its namespace.
    pub labels: Arc<BTreeMap<String, String>>,
    /// How telemetry names it.
    pub info: Arc<WorkloadInfo>,
    /// The proxy that serves it.
    pub mode: DataPlaneMode,
    /// When its sidecar was last killed while an application of the pod ran.
    pub sidecar_killed_at: Option<UnixMillis>,
    /// The ports to which clients connect with mTLS.
    pub mtls_accepted: PortSet,
    /// The ports that accept only mTLS.
    pub mtls_required: PortSet,
    /// The PeerAuthentications that decide about these ports, the most specific one first.
    pub mtls_sources: Vec<Source>,
    /// The protocols that Services declare for its ports. `Undeclared` if they contradict each
    /// other.
    pub protocols: BTreeMap<u16, AppProtocol>,
    /// The targets of the service port 80. A server there is not expected to speak first.
    pub web_ports: BTreeSet<u16>,
    /// The ports for which a Service declares gRPC-Web.
    pub grpc_web_ports: BTreeSet<u16>,
    /// The ports of Services of which it is an endpoint, ready or not.
    pub services: TargetPorts,
    /// The first Service for each of its ports.
    pub port_services: BTreeMap<u16, ServiceId>,
    /// Where it runs, the node before the zone.
    pub topology: Vec<Topology>,
    /// `None` without a network namespace of its own.
    pub network: Option<Arc<PodNetwork>>,
}

/// Service ports, each with the ports of one workload to which it leads.
pub type TargetPorts = BTreeMap<ServicePortId, BTreeSet<u16>>;

/// How a workload takes part in the mesh. If several have one address, it belongs to the later
/// variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataPlaneMode {
    /// It has no proxy.
    Outside,
    /// Its labels ask for ambient mode, but its connections are not redirected yet.
    Joining,
    /// It is an ingress or egress gateway.
    Gateway,
    /// A node proxy serves it.
    Ambient,
    /// It has a sidecar.
    Sidecar,
}

impl DataPlaneMode {
    /// Whether a proxy terminates mTLS and enforces policies for the application.
    pub fn has_proxy(self) -> bool {
        matches!(self, Self::Ambient | Self::Sidecar)
    }

    /// Whether a node proxy serves the workload, or is about to.
    pub fn is_ambient(self) -> bool {
        matches!(self, Self::Ambient | Self::Joining)
    }
}

impl Workload {
    /// A workload outside of the mesh. `None` if no SPIFFE id can contain the service account.
    pub fn new(
        domain: &TrustDomain,
        namespace: &Namespace,
        name: Arc<str>,
        service_account: &str,
    ) -> Option<Self> {
        Some(Self {
            namespace: namespace.clone(),
            name,
            service_account: service_account.to_owned(),
            id: SpiffeId::workload(domain, namespace, service_account).ok()?,
            addresses: Vec::new(),
            is_in_node_network: false,
            labels: Arc::default(),
            info: Arc::default(),
            mode: DataPlaneMode::Outside,
            sidecar_killed_at: None,
            mtls_accepted: PortSet::default(),
            mtls_required: PortSet::default(),
            mtls_sources: Vec::new(),
            protocols: BTreeMap::new(),
            web_ports: BTreeSet::new(),
            grpc_web_ports: BTreeSet::new(),
            services: TargetPorts::new(),
            port_services: BTreeMap::new(),
            topology: Vec::new(),
            network: None,
        })
    }

    /// `namespace/name`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The name of its node. `None` until a pod is scheduled.
    pub fn node(&self) -> Option<&str> {
        match self.topology.first()? {
            Topology::Node(name) => Some(name),
            Topology::Zone(_) => None,
        }
    }

    /// Whether it is a virtual machine.
    pub fn is_machine(&self) -> bool {
        self.network
            .as_ref()
            .is_some_and(|network| network.machine.is_some())
    }

    /// What selects its policies.
    pub fn class(&self) -> WorkloadClass {
        WorkloadClass::Pods(self.namespace.clone(), Some(Arc::clone(&self.labels)))
    }

    /// The identity that clients expect on a port. `None` if they send plaintext.
    pub fn mtls_identity(&self, port: u16) -> Option<&SpiffeId> {
        if self.mtls_accepted.contains(port) {
            Some(&self.id)
        } else {
            None
        }
    }
}

/// Workloads by `namespace/name`.
pub type WorkloadsByKey = SharedMap<Arc<str>, Arc<Workload>>;

/// The workloads with each address, sorted by mode and name. The address belongs to the last one.
pub type WorkloadsByAddress = SharedMap<IpAddr, Arc<[Arc<Workload>]>>;

/// All workloads of the local cluster. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Workloads {
    by_key: WorkloadsByKey,
    by_address: WorkloadsByAddress,
    /// How many have addresses from the network of the nodes.
    in_node_network: usize,
}

impl FromIterator<Workload> for Workloads {
    fn from_iter<I: IntoIterator<Item = Workload>>(workloads: I) -> Self {
        let mut all = Self::default();
        for workload in workloads {
            all.set(&workload.key(), Some(workload));
        }
        all
    }
}

impl Workloads {
    /// Sets or removes the workload `namespace/name`. An equal one keeps its pointer.
    pub fn set(&mut self, key: &str, workload: Option<Workload>) {
        let old = self.get(key).cloned();
        if old.as_deref() == workload.as_ref() {
            return;
        }

        let new = workload.map(Arc::new);
        self.by_key.set(&key.into(), new.clone());
        self.in_node_network += new.iter().filter(|it| it.is_in_node_network).count();
        self.in_node_network -= old.iter().filter(|it| it.is_in_node_network).count();

        for address in old.iter().chain(&new).flat_map(|it| &it.addresses) {
            let others = self.all_at(*address).iter().filter(|it| it.key() != key);
            let own = new.iter().filter(|it| it.addresses.contains(address));
            let mut all = Vec::from_iter(others.chain(own).cloned());
            all.sort_by_cached_key(|it| (it.mode, it.key()));

            let all = if all.is_empty() {
                None
            } else {
                Some(all.into())
            };
            self.by_address.set(address, all);
        }
    }

    /// For steps that follow the changes.
    pub fn by_key(&self) -> &WorkloadsByKey {
        &self.by_key
    }

    /// For steps that follow the changes.
    pub fn by_address(&self) -> &WorkloadsByAddress {
        &self.by_address
    }

    /// The workloads of a namespace.
    pub fn in_namespace(
        &self,
        namespace: &Namespace,
    ) -> impl Iterator<Item = &Arc<Workload>> + Clone {
        let prefix = format!("{namespace}/");
        let following = self.by_key.after(Bound::Included(prefix.as_str()));
        following
            .take_while(move |(key, _)| key.starts_with(&prefix))
            .map(|(_, workload)| workload)
    }

    /// All workloads with an address, including those to which it no longer belongs.
    pub fn all_at(&self, address: IpAddr) -> &[Arc<Workload>] {
        self.by_address.get(&address).map_or(&[], AsRef::as_ref)
    }

    /// Whether the address of a deleted pod can go to a machine or a load balancer.
    pub fn share_node_network(&self) -> bool {
        self.in_node_network > 0
    }

    /// The workload `namespace/name`.
    pub fn get(&self, key: &str) -> Option<&Arc<Workload>> {
        self.by_key.get(key)
    }

    /// The workload with an address.
    pub fn at(&self, address: IpAddr) -> Option<&Arc<Workload>> {
        self.all_at(address).last()
    }

    /// The workload with an address, if it has a sidecar or a node proxy.
    pub fn peer(&self, address: IpAddr) -> Option<&Arc<Workload>> {
        self.at(address)
            .filter(|workload| workload.mode.has_proxy())
    }

    /// All workloads, also those without an address.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Workload>> + Clone {
        self.by_key.values()
    }
}
