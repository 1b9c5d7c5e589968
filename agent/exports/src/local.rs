//! The exports of this cluster, derived from its objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_rules::ClientRules;
use agent_objects::Finding;
use federation_model::endpoint_list::{EndpointId, EndpointState};
use federation_model::spelling::{nearest, suggestion};
use federation_model::{
    ActiveCluster, ClusterId, Export, ExportScope, FederationView, PortName, Revision, ServiceId,
    SharedMap, SpiffeId, Zone,
};
use serde::{Deserialize, Serialize};

/// The valid exports of this cluster.
pub type LocalExports = SharedMap<ServiceId, Arc<LocalExport>>;

/// The valid exports of this cluster, and why other ServiceExports are invalid. Entries are shared
/// between successive views, so that a copy is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalView {
    /// Valid exports.
    pub exports: LocalExports,
    /// Invalid ServiceExports, with the reason. If only the annotations are invalid, the service is
    /// also in `exports`, with its last valid settings.
    pub invalid: BTreeMap<ServiceId, InvalidExport>,
    /// What does not work as the objects of valid exports say.
    pub warnings: BTreeMap<ServiceId, String>,
    /// Which clients of other clusters do not follow the routes of an export. It is no problem of
    /// the configuration, so it is only part of the export's status.
    pub route_notes: BTreeMap<ServiceId, String>,
    /// The standbys whose annotation has the term of this other, active cluster.
    pub term_conflicts: BTreeMap<ServiceId, ActiveCluster>,
}

impl LocalView {
    /// What an operator should know about a valid export, including clusters in its scope that are
    /// not in `view`.
    pub fn warning(&self, service: &ServiceId, view: &FederationView) -> Option<String> {
        let unknown = unknown_clusters(&self.exports.get(service)?.export.scope, view);

        let warnings: Vec<String> = self
            .warnings
            .get(service)
            .cloned()
            .into_iter()
            .chain(unknown)
            .chain(self.route_notes.get(service).cloned())
            .collect();
        if warnings.is_empty() {
            return None;
        }

        Some(warnings.join("; "))
    }
}

/// Names the clusters in `scope` that have not joined. An agent without a view knows no cluster.
pub(crate) fn unknown_clusters(scope: &ExportScope, view: &FederationView) -> Option<String> {
    let ExportScope::Clusters(names) = scope else {
        return None;
    };

    let unknown = names
        .iter()
        .filter(|name| !view.clusters.contains_key(*name));
    let unknown: Vec<&str> = unknown.map(ClusterId::as_str).collect();
    if view.revision == Revision(0) {
        return None;
    }

    let similar = nearest(
        unknown.first()?,
        view.clusters.keys().map(ClusterId::as_str),
    );
    Some(format!(
        "clusters in its scope have not joined: {}{}",
        unknown.join(", "),
        suggestion(similar)
    ))
}

/// One valid export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalExport {
    /// The record for the federation. Its generation and first-seen time are zero.
    pub export: Arc<Export>,
    /// The addresses in this cluster that serve its TCP ports.
    pub backends: Vec<LocalEndpoint>,
    /// The same for its UDP ports.
    pub udp_backends: Vec<LocalEndpoint>,
    /// The addresses among them that are not ready only because their zone is drained.
    pub withheld_udp_backends: BTreeSet<IpAddr>,
    /// The Service with the pods. It differs from the exported one for a single pod of a headless
    /// Service.
    pub source: ServiceId,
    /// Whether the mTLS mode of each endpoint follows its pod, because no annotation sets it.
    pub is_mtls_automatic: bool,
    /// The labels of pods that may leave the cluster; `None`: all.
    pub listed_labels: Option<BTreeSet<String>>,
    /// Whether the gateways forward mTLS to all endpoints, instead of terminating it.
    pub gateways_forward: bool,
    /// Whether any endpoint has a proxy that accepts mTLS, in each mTLS mode.
    pub has_pod_with_proxy: bool,
    /// The identities of the endpoints whose sidecar accepts mTLS.
    pub sidecars: BTreeMap<SocketAddr, SpiffeId>,
    /// Ready endpoints by subset, which clients of other clusters can select.
    pub subsets: BTreeMap<String, BTreeSet<SocketAddr>>,
    /// The ports and endpoints to which the local routes send no ordinary request. Other clusters
    /// reach them only through a subset.
    pub subset_only: BTreeSet<(NonZeroU16, SocketAddr)>,
    /// Which clients of other clusters may connect to each port through the gateways. Without an
    /// entry, all of them.
    pub clients: BTreeMap<NonZeroU16, ClientRules>,
    /// Whether the gateways name the client to the endpoints with a PROXY protocol header.
    pub proxy_protocol: bool,
    /// The check of its endpoints.
    pub health_check: Option<EndpointCheck>,
    pub role: ExportRole,
}

impl LocalExport {
    /// An export without endpoints and annotations.
    pub fn new(export: Export) -> Self {
        Self {
            source: export.service.clone(),
            is_mtls_automatic: true,
            listed_labels: None,
            has_pod_with_proxy: false,
            gateways_forward: export.mtls.is_end_to_end(),
            export: export.into(),
            backends: Vec::new(),
            udp_backends: Vec::new(),
            withheld_udp_backends: BTreeSet::new(),
            sidecars: BTreeMap::new(),
            subsets: BTreeMap::new(),
            subset_only: BTreeSet::new(),
            clients: BTreeMap::new(),
            proxy_protocol: false,
            health_check: None,
            role: ExportRole::Automatic,
        }
    }

    /// Whether one of its backends is in [`Self::subset_only`].
    pub fn is_subset_only(&self, backend: &LocalEndpoint) -> bool {
        self.subset_only.contains(&(backend.port, backend.address))
    }
}

/// The part of an export in manual failover. An export without the annotation is a standby only
/// after a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExportRole {
    /// The service fails over automatically.
    Automatic,
    Active,
    Standby,
}

/// The HTTP health check of an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointCheck {
    /// A port of the service.
    pub port: NonZeroU16,
    pub path: String,
}

/// The endpoints that fail the health check of their export.
pub type FailingEndpoints = BTreeMap<ServiceId, BTreeSet<IpAddr>>;

/// One address of this cluster that serves one port of an export.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalEndpoint {
    /// The port of the service.
    pub port: NonZeroU16,
    /// The address and port that serve it.
    pub address: SocketAddr,
    /// Whether it may receive traffic.
    pub ready: bool,
    /// The zone it runs in.
    pub zone: Option<Zone>,
    /// The id of its endpoint. All ports and addresses of a pod have the same one.
    pub id: EndpointId,
    /// The conditions of its endpoint.
    pub state: EndpointState,
    /// The hostname of its pod.
    pub hostname: Option<PortName>,
}

impl LocalEndpoint {
    /// A ready backend of which only the address is known.
    pub fn new(port: NonZeroU16, address: SocketAddr) -> Self {
        let id = EndpointId::of(&address.ip().to_string());
        Self {
            port,
            address,
            ready: true,
            zone: None,
            id,
            state: EndpointState::Ready,
            hostname: None,
        }
    }
}

/// Why a ServiceExport is invalid. The first two are reasons of the condition `Valid` in KEP-1645.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidExport {
    /// `NoService`.
    #[error("there is no Service with this name in this namespace")]
    NoService,
    /// `InvalidServiceType`.
    #[error("a Service of type ExternalName cannot be exported")]
    InvalidServiceType,
    /// A label or an annotation of the ServiceExport is invalid.
    #[error("{0}")]
    Metadata(Finding),
    /// Another field of the ServiceExport, of the Service or of an EndpointSlice is invalid.
    #[error("{field}: {problem}")]
    Field {
        /// Path of the field, such as `spec.ports[0].port`.
        field: String,
        /// What is wrong with it.
        problem: String,
    },
}
