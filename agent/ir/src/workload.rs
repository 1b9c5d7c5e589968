//! The pods and virtual machines of the local cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_policy::Source;
use federation_model::{AppProtocol, Namespace, ServiceId, SpiffeId, TrustDomain};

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

/// All workloads of the local cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Workloads {
    by_key: BTreeMap<String, Arc<Workload>>,
    by_address: BTreeMap<IpAddr, Arc<Workload>>,
    share_node_network: bool,
}

impl Workloads {
    /// Indexes workloads. Those that are the same in `last` keep their pointers.
    pub fn new(workloads: impl IntoIterator<Item = Workload>, last: &Self) -> Self {
        let mut all = Self::default();
        for workload in workloads {
            let key = workload.key();
            let workload = crate::memo::reuse(last.get(&key), workload);
            for address in &workload.addresses {
                if all
                    .at(*address)
                    .is_none_or(|other| other.mode <= workload.mode)
                {
                    all.by_address.insert(*address, Arc::clone(&workload));
                }
            }

            all.share_node_network |= workload.is_in_node_network;
            all.by_key.insert(key, workload);
        }

        all
    }

    /// Whether the address of a deleted pod can go to a machine or a load balancer.
    pub fn share_node_network(&self) -> bool {
        self.share_node_network
    }

    /// The workload `namespace/name`.
    pub fn get(&self, key: &str) -> Option<&Arc<Workload>> {
        self.by_key.get(key)
    }

    /// The workload with an address.
    pub fn at(&self, address: IpAddr) -> Option<&Arc<Workload>> {
        self.by_address.get(&address)
    }

    /// The workload with an address, if it has a sidecar or a node proxy.
    pub fn peer(&self, address: IpAddr) -> Option<&Arc<Workload>> {
        self.at(address)
            .filter(|workload| workload.mode.has_proxy())
    }

    /// The workloads with a sidecar or a node proxy, by their addresses.
    pub fn peers(&self) -> impl Iterator<Item = (IpAddr, &Arc<Workload>)> {
        let peers = self
            .by_address
            .iter()
            .filter(|(_, workload)| workload.mode.has_proxy());
        peers.map(|(address, workload)| (*address, workload))
    }

    /// All workloads, also those without an address.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Workload>> + Clone {
        self.by_key.values()
    }
}
