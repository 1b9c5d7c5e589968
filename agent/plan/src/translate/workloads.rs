//! Local pods and endpoints with their identities.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_objects::{PeerAuthentication, Table};
use agent_policy::RootNamespaces;
use federation_model::SpiffeId;
use federation_model::data_plane::{EgressListener, GatewayConfig, ServicePortId};
use federation_model::sidecars::{MeshPeer, SidecarPod};

use crate::mesh::{self, MeshObjects, PeerPolicies, Peers, PodExports, PodLabels};

pub(super) type Pods = BTreeMap<IpAddr, MeshPeer>;
pub(super) type WorkloadInput = (Arc<MeshObjects>, Table<PeerAuthentication>, PodExports);

/// Local pods and endpoints with their mTLS modes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Workloads {
    pub(super) ports: Arc<BTreeMap<ServicePortId, EgressListener>>,
    pub(super) pods: Arc<Pods>,
    pub(super) labels: PodLabels,
    pub(super) infos: agent_ir::Workloads,
    pub(super) sidecars: Arc<BTreeMap<String, Arc<SidecarPod>>>,
    pub(super) nodes: Arc<agent_ir::AmbientNodes>,
    /// The pods of ingress and egress gateways.
    pub(super) gateways: BTreeMap<IpAddr, SpiffeId>,
}

impl Workloads {
    pub(super) fn new(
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
        let sidecars = mesh::sidecar_pods(mesh, &policies, exports);
        Self {
            ports: mesh::ports(mesh, &peers, &federation.cluster).into(),
            pods: peers.0.into(),
            labels: mesh.pod_labels(),
            infos: mesh.by_address(|pod| Arc::clone(&pod.workload)),
            nodes: mesh::ambient_nodes(mesh, &sidecars).into(),
            sidecars: sidecars.into(),
            gateways: gateways.collect(),
        }
    }
}
