//! Local pods and endpoints with their identities.

pub mod peer_authentication;
pub(crate) mod sidecar_pods;
pub(crate) mod waypoints;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::sidecars::{MeshPeer, SidecarPod};
use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId};
use agent_objects::{PeerAuthentication, Table};
use agent_policy::RootNamespaces;
use federation_model::SpiffeId;

use self::peer_authentication::{PeerPolicies, Peers};
use self::sidecar_pods::PodExports;
use crate::cluster;
use crate::cluster::{MeshObjects, PodLabels};

pub(crate) type Pods = BTreeMap<IpAddr, MeshPeer>;
pub(crate) type WorkloadInput = (Arc<MeshObjects>, Table<PeerAuthentication>, PodExports);

/// Local pods and endpoints with their mTLS modes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Workloads {
    pub(crate) ports: Arc<BTreeMap<ServicePortId, EgressListener>>,
    pub(crate) pods: Arc<Pods>,
    pub(crate) labels: PodLabels,
    pub(crate) infos: agent_ir::Workloads,
    pub(crate) sidecars: Arc<BTreeMap<String, Arc<SidecarPod>>>,
    pub(crate) nodes: Arc<agent_ir::AmbientNodes>,
    /// The pods of ingress and egress gateways.
    pub(crate) gateways: BTreeMap<IpAddr, SpiffeId>,
}

impl Workloads {
    pub(crate) fn new(
        (mesh, policies, exports): &WorkloadInput,
        federation: &GatewayConfig,
        root: &RootNamespaces,
    ) -> Self {
        let policies = PeerPolicies::new(policies, root);
        let peers = Peers::new(mesh, &policies, &federation.trust_domain);
        let gateways = mesh.gateway_pods().flat_map(|pod| {
            let id = SpiffeId::workload(&federation.trust_domain, &pod.namespace, &pod.service_account).ok();
            pod.addresses.iter().filter_map(move |address| Some((*address, id.clone()?)))
        });
        let sidecars = sidecar_pods::sidecar_pods(mesh, &policies, exports);
        Self {
            ports: cluster::ports(mesh, &peers, &federation.cluster).into(),
            pods: peers.0.into(),
            labels: mesh.pod_labels(),
            infos: mesh.by_address(|pod| Arc::clone(&pod.workload)),
            nodes: cluster::ambient_nodes(mesh, &sidecars).into(),
            sidecars: sidecars.into(),
            gateways: gateways.collect(),
        }
    }
}
