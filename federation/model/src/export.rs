//! Exports: services that one cluster offers to others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::active_cluster::ActiveCluster;
use crate::capacity::Rate;
use crate::endpoint::{Endpoint, MAX_ENDPOINTS};
use crate::endpoint_list::{EndpointList, MAX_LISTED_ENDPOINTS};
use crate::ids::{ClusterId, Generation, PortName, ServiceId, UnixMillis, Zone};
use crate::ip_family::IpFamily;
use crate::recovery::Recovery;
use crate::rejection::{Rejection, check_limits};
use crate::spiffe_id::SpiffeId;

/// Maximum number of ports of one export.
pub const MAX_PORTS: usize = 128;
/// Maximum number of localities of one export.
pub const MAX_LOCALITIES: usize = 256;
/// Maximum number of clusters in a scope, and of identities of an export.
pub const MAX_NAMES: usize = 1_024;
/// Longest `trafficDistribution`, in bytes.
pub const MAX_TRAFFIC_DISTRIBUTION: usize = 128;
/// Maximum number of exported labels, and of exported annotations.
pub const MAX_METADATA: usize = 256;
/// Longest key of an exported label or annotation, and longest `appProtocol`, in bytes: a prefix of
/// 253, a slash and a name of 63 (Kubernetes qualified names).
pub const MAX_QUALIFIED_NAME: usize = 317;
/// Longest value of an exported label, in bytes (Kubernetes, label values).
pub const MAX_LABEL_VALUE: usize = 63;
/// Longest value of an exported annotation, in bytes. Stricter than Kubernetes, to keep exports
/// small.
pub const MAX_ANNOTATION_VALUE: usize = 4_096;
/// Maximum number of shared policies of an export.
pub const MAX_POLICIES: usize = 32;
/// Maximum number of shared routes and DestinationRules of an export.
pub const MAX_ROUTES: usize = 32;
/// Longest `spec` of a shared policy or route, in bytes.
pub const MAX_POLICY_SPEC: usize = 16 * 1024;

/// The export of one service by one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// The exporting cluster.
    pub cluster: ClusterId,
    /// The exported service.
    pub service: ServiceId,
    /// When the servers first saw this export; the oldest export wins conflicts. Set by `apply`,
    /// because clocks of clusters are not comparable.
    pub first_seen: UnixMillis,
    /// A counter that the exporter increases with each change.
    pub generation: Generation,
    /// Whether it has a VIP or is headless.
    pub kind: ExportKind,
    /// Its ports; names and (protocol, port) pairs are unique.
    pub ports: Vec<ServicePort>,
    /// `sessionAffinity` of the Service.
    pub session_affinity: SessionAffinity,
    /// `internalTrafficPolicy` of the Service.
    #[serde(default)]
    pub internal_traffic_policy: InternalTrafficPolicy,
    /// `trafficDistribution` of the Service: any value of at most [`MAX_TRAFFIC_DISTRIBUTION`]
    /// bytes.
    #[serde(default)]
    pub traffic_distribution: Option<String>,
    /// `ipFamilies` of the Service; empty if unknown.
    #[serde(default)]
    pub ip_families: BTreeSet<IpFamily>,
    /// Exported labels, as listed in the ServiceExport.
    pub labels: BTreeMap<String, String>,
    /// Exported annotations, as listed in the ServiceExport.
    pub annotations: BTreeMap<String, String>,
    /// The clusters that may import it.
    pub scope: ExportScope,
    /// Where mTLS from other clusters can terminate.
    pub mtls: MtlsMode,
    /// Number of endpoints by zone.
    pub localities: Vec<Locality>,
    /// The addresses of the endpoints; empty unless headless.
    pub endpoints: Vec<Endpoint>,
    /// The endpoints behind the gateways. Without a list, clients know only their number, and the
    /// gateways select one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint_list: Option<EndpointList>,
    /// Whether all endpoints failed before. Set by `apply`.
    #[serde(default)]
    pub recovery: Recovery,
    /// Policies about its pods in all clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<SharedPolicy>,
    /// Routes and DestinationRules for the clients in other clusters. Since
    /// [`CLAIMS_COMMAND_SET`](crate::command::CLAIMS_COMMAND_SET).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<SharedRoute>,
    /// What one ready endpoint can take. Since
    /// [`GEO_FAILOVER_COMMAND_SET`](crate::command::GEO_FAILOVER_COMMAND_SET).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Rate>,
    /// Set if only an operator moves the service's traffic. Since
    /// [`RECOVERY_COMMAND_SET`](crate::command::RECOVERY_COMMAND_SET).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<ActiveCluster>,
    /// Whether no pod is ready, and the endpoints that count as ready are terminating. Since
    /// [`CLAIMS_COMMAND_SET`](crate::command::CLAIMS_COMMAND_SET).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_terminating: bool,
}

/// An AuthorizationPolicy that holds in all clusters, for the pods of an exported service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedPolicy {
    /// Its name in the exporting cluster.
    pub name: String,
    /// Its `spec`, as JSON.
    pub spec: String,
}

/// A route or a DestinationRule that the proxies of importing clusters follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRoute {
    /// Its kind, such as `HTTPRoute`. Agents ignore unknown kinds.
    pub kind: String,
    /// Its name in the exporting cluster.
    pub name: String,
    /// Its `spec`, as JSON.
    pub spec: String,
}

/// How clients reach the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportKind {
    /// Through one VIP for the whole clusterset.
    ClusterSetIp,
    /// Directly, by endpoint address.
    Headless,
}

/// A transport protocol. DNS and imports support all of them, gateways only TCP and UDP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

/// A port of a service. The target port is known only to the exporter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    /// Its name; optional if it is the only port.
    pub name: Option<PortName>,
    pub protocol: Protocol,
    /// `appProtocol` of the Service port.
    pub app_protocol: Option<String>,
    /// The port number, never zero.
    pub port: std::num::NonZeroU16,
}

/// Session affinity of a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionAffinity {
    /// Connections go to any endpoint.
    None,
    /// Connections of one client IP go to the same endpoint.
    ClientIp {
        /// `timeoutSeconds`.
        timeout_seconds: u32,
    },
}

impl SessionAffinity {
    /// Whether connections of one client IP go to the same endpoint.
    pub fn is_client_ip(self) -> bool {
        matches!(self, Self::ClientIp { .. })
    }

    /// How long an idle client keeps its endpoint.
    pub fn timeout_seconds(self) -> Option<NonZeroU32> {
        match self {
            Self::None => None,
            Self::ClientIp { timeout_seconds } => NonZeroU32::new(timeout_seconds),
        }
    }
}

/// Endpoints for traffic from inside a cluster (core/v1 ServiceInternalTrafficPolicy).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InternalTrafficPolicy {
    /// All endpoints.
    #[default]
    Cluster,
    /// Endpoints on the client's node.
    Local,
}

/// Which clusters may import an export.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExportScope {
    /// Every cluster of the clusterset.
    All,
    /// These clusters, and the exporter itself.
    Clusters(BTreeSet<ClusterId>),
}

/// Where mTLS from other clusters terminates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MtlsMode {
    /// At the exporter's gateway, for pods without a proxy.
    Gateway,
    /// At the proxy of the pod, to which the gateway forwards by SNI. If the identities include the
    /// gateway's, also at the gateway.
    EndToEnd {
        /// Accepted SPIFFE ids of the pods. Empty: any workload in the service's namespace and the
        /// exporter's trust domain.
        identities: BTreeSet<SpiffeId>,
    },
}

/// Number of endpoints in one zone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Locality {
    /// The zone; absent for endpoints without one.
    pub zone: Option<Zone>,
    /// Ready endpoints.
    pub ready: u32,
    /// Ready and failed endpoints. Pods that start or terminate have not failed.
    pub total: u32,
}

/// Writes `http:8080/TCP`, or `8080/TCP` without a name.
impl fmt::Display for ServicePort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.name {
            write!(f, "{name}:")?;
        }
        write!(f, "{}/{}", self.port, self.protocol.as_str())
    }
}

impl Protocol {
    /// The Kubernetes name (core/v1 ServicePort).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::Udp => "UDP",
            Self::Sctp => "SCTP",
        }
    }
}

impl ExportScope {
    /// Whether `cluster` may import an export of `exporter`.
    pub fn includes(&self, exporter: &ClusterId, cluster: &ClusterId) -> bool {
        match self {
            Self::All => true,
            Self::Clusters(named) => cluster == exporter || named.contains(cluster),
        }
    }

    /// Whether a cluster other than `exporter` may import it.
    pub fn includes_others(&self, exporter: &ClusterId) -> bool {
        match self {
            Self::All => true,
            Self::Clusters(named) => named.iter().any(|cluster| cluster != exporter),
        }
    }
}

impl Export {
    /// Whether `cluster` may import this export. The exporter itself always may.
    pub fn visible_to(&self, cluster: &ClusterId) -> bool {
        self.scope.includes(&self.cluster, cluster)
    }

    /// Whether the scope includes a cluster other than the exporter.
    pub fn visible_to_other_clusters(&self) -> bool {
        self.scope.includes_others(&self.cluster)
    }

    /// Whether the exporter's gateways forward datagrams to the endpoints. They decrypt them, so
    /// the export must accept their identity.
    pub fn has_datagrams_from(&self, gateway: &SpiffeId) -> bool {
        match &self.mtls {
            MtlsMode::Gateway => true,
            MtlsMode::EndToEnd { identities } => identities.contains(gateway),
        }
    }

    /// Ready endpoints in all zones.
    pub fn ready(&self) -> u32 {
        self.localities
            .iter()
            .fold(0, |sum, l| sum.saturating_add(l.ready))
    }

    /// What the ready endpoints can take together; `None` if the service declares no capacity.
    pub fn total_capacity(&self) -> Option<Rate> {
        Some(self.capacity?.scale(self.ready(), 1))
    }

    /// Ready and failed endpoints in all zones.
    pub fn total(&self) -> u32 {
        self.localities
            .iter()
            .fold(0, |sum, l| sum.saturating_add(l.total))
    }

    /// The [`Recovery`] of its `next` version. An export without failed endpoints was stopped on
    /// purpose, so its traffic returns without a ramp-up.
    pub fn recovery_of(&self, next: &Self, now: UnixMillis) -> Recovery {
        if self.total() == 0 && next.ready() > 0 {
            return Recovery::Stable;
        }

        self.recovery
            .observe_endpoints(self.ready(), next.ready(), now)
    }

    /// Approximate size in memory, in bytes.
    pub fn estimated_bytes(&self) -> usize {
        const ELEMENT: usize = 16;

        fn texts<'a>(texts: impl IntoIterator<Item = &'a str>) -> usize {
            texts.into_iter().map(|text| ELEMENT + text.len()).sum()
        }
        fn zone(zone: Option<&Zone>) -> usize {
            zone.map_or(0, |zone| zone.as_str().len())
        }

        let scope = match &self.scope {
            ExportScope::All => 0,
            ExportScope::Clusters(named) => texts(named.iter().map(ClusterId::as_str)),
        };

        let identities = match &self.mtls {
            MtlsMode::Gateway => 0,
            MtlsMode::EndToEnd { identities } => identities
                .iter()
                .map(|id| ELEMENT + id.to_string().len())
                .sum(),
        };

        let port = |port: &ServicePort| {
            let name = port.name.as_ref().map_or(0, |name| name.as_str().len());
            ELEMENT + name + port.app_protocol.as_ref().map_or(0, String::len)
        };

        let endpoint = |endpoint: &Endpoint| {
            let hostname = endpoint
                .hostname
                .as_ref()
                .map_or(0, |hostname| hostname.as_str().len());
            2 * ELEMENT + hostname + zone(endpoint.zone.as_ref())
        };

        let metadata = self.labels.iter().chain(&self.annotations);

        texts([
            self.cluster.as_str(),
            self.service.namespace.as_str(),
            self.service.name.as_str(),
        ]) + self.traffic_distribution.as_ref().map_or(0, String::len)
            + self.ports.iter().map(port).sum::<usize>()
            + metadata
                .map(|(key, value)| ELEMENT + key.len() + value.len())
                .sum::<usize>()
            + self
                .localities
                .iter()
                .map(|l| ELEMENT + zone(l.zone.as_ref()))
                .sum::<usize>()
            + self.endpoints.iter().map(endpoint).sum::<usize>()
            + self
                .endpoint_list
                .as_ref()
                .map_or(0, EndpointList::estimated_bytes)
            + scope
            + identities
            + self
                .policies
                .iter()
                .map(|policy| ELEMENT + policy.name.len() + policy.spec.len())
                .sum::<usize>()
            + self
                .routes
                .iter()
                .map(|route| ELEMENT + route.kind.len() + route.name.len() + route.spec.len())
                .sum::<usize>()
    }

    /// Whether `other` differs at most in what `apply` sets and in the generation.
    pub fn same_content(&self, other: &Self) -> bool {
        self.same_spec(other)
            && self.localities == other.localities
            && self.is_terminating == other.is_terminating
            && self.endpoints == other.endpoints
            && self.endpoint_list == other.endpoint_list
    }

    /// Like [`Self::same_content`], but ignores endpoints.
    pub fn same_spec(&self, other: &Self) -> bool {
        // List all fields, so that the compiler asks about new ones.
        let Self {
            cluster,
            service,
            first_seen: _,
            generation: _,
            kind,
            ports,
            session_affinity,
            internal_traffic_policy,
            traffic_distribution,
            ip_families,
            labels,
            annotations,
            scope,
            mtls,
            localities: _,
            endpoints: _,
            endpoint_list: _,
            recovery: _,
            is_terminating: _,
            policies,
            routes,
            capacity,
            active,
        } = self;

        cluster == &other.cluster
            && service == &other.service
            && kind == &other.kind
            && ports == &other.ports
            && session_affinity == &other.session_affinity
            && internal_traffic_policy == &other.internal_traffic_policy
            && traffic_distribution == &other.traffic_distribution
            && ip_families == &other.ip_families
            && labels == &other.labels
            && annotations == &other.annotations
            && scope == &other.scope
            && mtls == &other.mtls
            && policies == &other.policies
            && routes == &other.routes
            && capacity == &other.capacity
            && active == &other.active
    }

    /// Rejects lists that exceed their limits.
    pub fn check_bounds(&self) -> Result<(), Rejection> {
        let scope = match &self.scope {
            ExportScope::All => 0,
            ExportScope::Clusters(named) => named.len(),
        };
        let identities = match &self.mtls {
            MtlsMode::Gateway => 0,
            MtlsMode::EndToEnd { identities } => identities.len(),
        };

        check_limits(&[
            ("ports", self.ports.len(), MAX_PORTS),
            ("localities", self.localities.len(), MAX_LOCALITIES),
            ("endpoints", self.endpoints.len(), MAX_ENDPOINTS),
            (
                "listed endpoints",
                self.endpoint_list
                    .as_ref()
                    .map_or(0, |list| list.endpoints().len()),
                MAX_LISTED_ENDPOINTS,
            ),
            ("clusters in the scope", scope, MAX_NAMES),
            ("identities", identities, MAX_NAMES),
            ("exported labels", self.labels.len(), MAX_METADATA),
            ("exported annotations", self.annotations.len(), MAX_METADATA),
            ("shared policies", self.policies.len(), MAX_POLICIES),
            ("shared routes", self.routes.len(), MAX_ROUTES),
        ])
    }
}

impl MtlsMode {
    /// Whether mTLS terminates at the pod, not at the gateway.
    pub fn is_end_to_end(&self) -> bool {
        matches!(self, Self::EndToEnd { .. })
    }
}
