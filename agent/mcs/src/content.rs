//! The content of the objects that the controller writes: only the fields that it sets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;

use federation_model::export::{InternalTrafficPolicy, Protocol, SessionAffinity};
use federation_model::{ClusterId, ExportKind, IpFamily, PortName, ServiceId, ServicePort, Zone};

/// The reason of a condition `Ready` that becomes true without an operator.
pub(crate) const PENDING: &str = "Pending";

/// The spec of a ServiceImport, with the exported labels and annotations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportContent {
    /// `spec.type`.
    pub kind: ExportKind,
    /// `spec.ports`, in merge order.
    pub ports: Vec<ServicePort>,
    /// `spec.ipFamilies`, in the same order as `ips`.
    pub families: Vec<IpFamily>,
    /// `spec.ips`: the addresses that DNS returns. Empty for a headless service.
    pub ips: Vec<IpAddr>,
    /// `spec.sessionAffinity` and `spec.sessionAffinityConfig`.
    pub session_affinity: SessionAffinity,
    /// `spec.internalTrafficPolicy`.
    pub internal_traffic_policy: InternalTrafficPolicy,
    /// `spec.trafficDistribution`.
    pub traffic_distribution: Option<String>,
    /// Exported labels.
    pub labels: BTreeMap<String, String>,
    /// Exported annotations.
    pub annotations: BTreeMap<String, String>,
}

/// The status of a ServiceImport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportStatus {
    /// `status.clusters`: the exporting clusters.
    pub clusters: BTreeSet<ClusterId>,
    /// The condition `Ready`.
    pub ready: Condition,
    /// `status.endpointSliceObjects`, where `true` is `Present`. `None` if the CRD lacks the field.
    pub slices_present: Option<bool>,
}

/// A derived Service: a Service without a selector, owned by the ServiceImport, through which pods
/// without a proxy reach the import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DerivedContent {
    /// The imported service.
    pub import: ServiceId,
    /// Which addresses it has.
    pub kind: DerivedKind,
    /// TCP and UDP ports, sorted by number; none for a headless Service. Each has a name.
    pub ports: Vec<ServicePort>,
    /// Whether its EndpointSlices list the local pods while these are the preferred endpoints.
    pub is_direct: bool,
    /// `spec.sessionAffinity`: a client always uses the same gateway, which then selects the same
    /// endpoint.
    pub session_affinity: SessionAffinity,
    /// Whether its EndpointSlices have zone hints.
    pub prefers_zone: bool,
    /// Whether it has a selector. This controller sets none, and server-side apply cannot remove
    /// one.
    pub selector: bool,
}

/// The addresses of a derived Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DerivedKind {
    ClusterIp,
    /// A cluster IP, and the VIPs as the addresses of a load balancer. Releases up to 0.5 wrote
    /// such Services. The controller changes their type, and keeps their cluster IP and port names.
    LoadBalancer,
    /// None: its name resolves to the endpoints.
    Headless,
}

/// An EndpointSlice that is owned by a ServiceImport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SliceContent {
    /// Its purpose.
    pub role: SliceRole,
    /// The IP family of all addresses.
    pub family: IpFamily,
    /// Ports, named like those of the Service.
    pub ports: Vec<SlicePort>,
    /// At most 1,000 endpoints (discovery/v1).
    pub endpoints: Vec<SliceEndpoint>,
}

/// What an EndpointSlice is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SliceRole {
    /// The local gateways behind a derived Service, for kube-proxy (label
    /// `kubernetes.io/service-name`).
    Derived {
        /// The name of the derived Service.
        service: String,
    },
    /// Other endpoints behind a derived Service: local pods, or the endpoints of a headless import.
    Direct {
        /// The name of the derived Service.
        service: String,
    },
    /// The local gateways behind a Service of a user, while that Service has failed over.
    Failover { service: ServiceId },
    /// The endpoints of one service in one cluster, as defined by KEP-1645 (labels
    /// `multicluster.kubernetes.io/service-name` and `multicluster.kubernetes.io/source-cluster`).
    Mcs {
        /// The imported service.
        service: ServiceId,
        /// The exporting cluster.
        source: ClusterId,
    },
}

/// A port of an EndpointSlice.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlicePort {
    /// The service port's name.
    pub name: Option<PortName>,
    /// The service port's protocol.
    pub protocol: Protocol,
    /// The service port's `appProtocol`.
    pub app_protocol: Option<String>,
    /// The port on the endpoints' addresses.
    pub port: NonZeroU16,
}

/// An endpoint of an EndpointSlice.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SliceEndpoint {
    pub address: IpAddr,
    /// `conditions.ready`.
    pub ready: bool,
    pub hostname: Option<String>,
    pub zone: Option<Zone>,
    /// Whether it has a hint for `zone`, so that kube-proxy prefers it for clients there.
    pub has_zone_hint: bool,
}

/// A condition without `lastTransitionTime` and `observedGeneration`, which are added when it is
/// written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// `type`.
    pub kind: ConditionKind,
    pub status: ConditionStatus,
    /// `reason`; several reasons are joined with commas (KEP-1645).
    pub reason: String,
    pub message: String,
}

/// The condition types of KEP-1645 that this controller sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionKind {
    /// On ServiceExports: the Service can be exported.
    Valid,
    /// On ServiceExports: the federation has accepted the export. On ServiceImports: the service
    /// can be used.
    Ready,
    /// On ServiceExports: the exporting clusters disagree.
    Conflict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionStatus {
    True,
    False,
    Unknown,
}

impl ConditionKind {
    /// `Valid`, `Ready` or `Conflict`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Valid => "Valid",
            Self::Ready => "Ready",
            Self::Conflict => "Conflict",
        }
    }
}

impl ConditionStatus {
    /// `True`, `False` or `Unknown`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}
