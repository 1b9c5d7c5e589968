//! What the controller decides from, besides the observed objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_imports::PlanConfig;
use agent_imports::pod_access::{DirectEndpoints, LocalPath, RemoteTargets, ServiceAccess};
use federation_model::{IpFamily, ServiceId, TrustDomain};

use super::catalog::ClustersetCatalog;
use super::desired::NamespacePattern;

/// The state of the federation and of this cluster.
#[derive(Debug, Clone)]
pub struct Input {
    /// Settings of this cluster.
    pub plan: Arc<PlanConfig>,
    /// The value of the ClusterProperty `clusterset.k8s.io`.
    pub clusterset: TrustDomain,
    /// IP families that pods of this cluster use, preferred one first. Never empty.
    pub families: Vec<IpFamily>,
    /// The services of the federation and of this cluster.
    pub catalog: Arc<ClustersetCatalog>,
    /// Progress of this cluster's exports. An export without an entry has not been sent.
    pub publish_states: Arc<BTreeMap<ServiceId, PublishState>>,
    /// Addresses of this cluster's gateways that are ready for egress traffic.
    pub gateways: BTreeSet<IpAddr>,
    /// The port on the gateways' own addresses for each imported port.
    pub listen_ports: Arc<BTreeMap<ServicePortId, NonZeroU16>>,
    /// The endpoints that derived Services list instead of the gateways.
    pub direct: Arc<DirectEndpoints>,
    pub remote: Arc<RemoteTargets>,
    /// The namespaces that the controller creates if an import needs them.
    pub creatable_namespaces: Arc<[NamespacePattern]>,
}

impl Input {
    pub(crate) fn access(&self, import: &ServiceId) -> &ServiceAccess {
        static NONE: ServiceAccess = ServiceAccess {
            cluster_ips: Vec::new(),
            local_path: LocalPath::Gateway,
            only_family: None,
            has_unevaluated_policy: false,
        };
        self.plan.pod_access.services.get(import).unwrap_or(&NONE)
    }
}

/// How far the federation has processed an export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishState {
    /// Sent or about to be sent.
    Pending,
    /// Stored by a majority of the servers.
    Committed,
    /// Rejected, with the reason.
    Rejected(String),
}
