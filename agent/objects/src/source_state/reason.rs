//! The categories of problems.

use serde::Serialize;

/// Categories of problems, also used as metric labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The directory or the file cannot be read.
    Unreadable,
    /// More files, or more bytes in one, than are allowed.
    TooLarge,
    /// Not UTF-8.
    NotText,
    /// Invalid YAML or a duplicate key.
    Syntax,
    /// Too deeply nested, too many nodes, or too many expanded anchors.
    TooComplex,
    /// A field has an invalid value.
    Field,
    /// Another document already defines the object.
    Duplicate,
    /// A kind that the source does not need.
    NotRead,
    /// A kind of another service mesh or of the Gateway API that Isthmus does not support.
    NotSupported,
    /// A field has no effect. The rest of its resource applies.
    FieldIgnored,
    /// A label or an annotation that is meant for Isthmus has no effect.
    MetadataIgnored,
    /// File notifications do not work; the directory is polled.
    NotWatched,
    /// The API server does not serve the kind; its CRD is missing.
    NotServed,
    /// The agent's role lacks a rule.
    Forbidden,
    /// The API server cannot be reached or fails.
    Unreachable,
    /// The objects are from a snapshot of an earlier run.
    Stale,
    /// A routing resource names a Service that does not exist.
    UnknownService,
    /// A routing resource names a port that the Service does not have.
    UnknownPort,
    /// A routing resource names a subset that no DestinationRule defines.
    UnknownSubset,
    /// A route refers to a backend that is neither a Service nor a ServiceImport.
    UnsupportedBackend,
    /// A VirtualService delegates to one that cannot be used.
    InvalidDelegate,
    /// No endpoint has the labels of a subset.
    EmptySubset,
    /// A rule never applies, because earlier ones match all of its requests.
    HiddenRule,
    /// HTTP routes or policies belong to a port on which no proxy reads HTTP.
    NotHttp,
    /// HTTP policies or a waypoint apply to a port without a declared protocol.
    UndeclaredProtocol,
    /// An AuthorizationPolicy does not apply to the UDP port of a pod with a sidecar.
    UdpUnprotected,
    /// The weights of a VirtualService do not add up to 100.
    Weights,
    /// An older DestinationRule has the same host, so that this one is ignored.
    SameHost,
    /// A DestinationRule is ignored, because it is for a Service in another namespace.
    OtherNamespace,
    /// A VirtualService names an Istio Gateway that does not exist.
    UnknownGateway,
    /// No server of its Gateways has a host of a VirtualService.
    UnusedHost,
    /// Another server of a Gateway uses the port or the host.
    ServerConflict,
    /// A certificate of a Gateway is missing or invalid.
    InvalidCertificate,
    /// No pod has the labels of a policy.
    SelectsNothing,
    /// A policy names a client that does not exist.
    UnknownClient,
    /// A rule allows only what another policy denies.
    ContradictingRules,
    /// A policy denies an identity, but pods accept clients without one.
    PlainText,
    /// A client sends plaintext, which a PeerAuthentication would deny.
    RefusedClient,
    /// A change of labels would end a failover that is in progress.
    EndsFailover,
    /// Tokens are checked, but none is required.
    TokenNotRequired,
    /// A resource needs a root namespace to reach its workloads.
    NotRootNamespace,
    /// No policy applies to a Service, although its namespace has some.
    OpenService,
    /// A `CUSTOM` policy or a Telemetry names a provider that is not configured.
    UnknownProvider,
    /// A `CUSTOM` policy denies without asking its authorizer.
    AuthorizerNotAsked,
    /// Another Telemetry or FailoverPolicy applies to the same targets, so this one is ignored.
    SameWorkloads,
    /// An Envoy rejects what the agent generates from the resource.
    RejectedByProxy,
    /// A ServiceEntry or an EndpointSlice names an address that has another owner.
    AddressInUse,
    /// The ServiceEntries, DestinationRules or routes of a namespace are too large together.
    QuotaExceeded,
    /// A DestinationRule names files that the proxies of other namespaces do not load.
    FileNotAllowed,
    /// A Gateway cannot publish a global host, or has an invalid annotation for it.
    GlobalHostIgnored,
    /// A ServiceExport, or its Service, is invalid.
    InvalidExport,
    /// A part of a ServiceExport or of its Service has no effect in other clusters.
    ExportLimited,
    /// A resource names a cluster, a region or a zone that the clusterset does not have.
    UnknownCluster,
    /// A resource names a service that no cluster exports to this one.
    UnknownImport,
    /// Ambient pods name a waypoint that does not exist.
    UnknownWaypoint,
    /// Ambient clients do not fail over, because they would lose a route that changes requests.
    RouteBlocksFailover,
    /// A policy needs proxies, and the cluster has none.
    MeshDisabled,
    /// Only the east-west gateways enforce an AuthorizationPolicy for some pods.
    GatewayOnly,
}

impl Reason {
    /// Every reason of a problem in a [`SourceState`](super::SourceState).
    pub const OF_SOURCES: [Self; 16] = [
        Self::Unreadable,
        Self::TooLarge,
        Self::NotText,
        Self::Syntax,
        Self::TooComplex,
        Self::Field,
        Self::Duplicate,
        Self::NotRead,
        Self::NotSupported,
        Self::FieldIgnored,
        Self::MetadataIgnored,
        Self::NotWatched,
        Self::NotServed,
        Self::Forbidden,
        Self::Unreachable,
        Self::Stale,
    ];

    /// Every reason of a problem that only other objects, or the clusterset, show.
    pub const OF_ROUTES: [Self; 40] = [
        Self::NotRootNamespace,
        Self::UnknownService,
        Self::UnknownPort,
        Self::UnknownSubset,
        Self::UnsupportedBackend,
        Self::InvalidDelegate,
        Self::EmptySubset,
        Self::HiddenRule,
        Self::NotHttp,
        Self::UndeclaredProtocol,
        Self::UdpUnprotected,
        Self::Weights,
        Self::SameHost,
        Self::OtherNamespace,
        Self::UnknownGateway,
        Self::UnusedHost,
        Self::ServerConflict,
        Self::InvalidCertificate,
        Self::SelectsNothing,
        Self::UnknownClient,
        Self::ContradictingRules,
        Self::PlainText,
        Self::TokenNotRequired,
        Self::OpenService,
        Self::UnknownProvider,
        Self::AuthorizerNotAsked,
        Self::SameWorkloads,
        Self::RejectedByProxy,
        Self::AddressInUse,
        Self::QuotaExceeded,
        Self::FileNotAllowed,
        Self::GlobalHostIgnored,
        Self::InvalidExport,
        Self::ExportLimited,
        Self::UnknownCluster,
        Self::UnknownImport,
        Self::UnknownWaypoint,
        Self::RouteBlocksFailover,
        Self::MeshDisabled,
        Self::GatewayOnly,
    ];

    /// The warnings that mean that a resource, or a part of it, has no effect.
    pub(super) const OF_IGNORED: [Self; 24] = [
        Self::Duplicate,
        Self::NotSupported,
        Self::FieldIgnored,
        Self::MetadataIgnored,
        Self::NotRootNamespace,
        Self::UnsupportedBackend,
        Self::InvalidDelegate,
        Self::SameHost,
        Self::OtherNamespace,
        Self::UnknownGateway,
        Self::ServerConflict,
        Self::InvalidCertificate,
        Self::UnknownProvider,
        Self::SameWorkloads,
        Self::AddressInUse,
        Self::QuotaExceeded,
        Self::FileNotAllowed,
        Self::GlobalHostIgnored,
        Self::ExportLimited,
        Self::UnknownCluster,
        Self::UnknownImport,
        Self::UnknownWaypoint,
        Self::RouteBlocksFailover,
        Self::MeshDisabled,
    ];

    /// The name of the variant, as the reason of Events and conditions: `UnknownService`.
    pub fn camel_case(self) -> String {
        format!("{self:?}")
    }

    /// The value of metric labels and JSON fields.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::TooLarge => "too_large",
            Self::NotText => "not_text",
            Self::Syntax => "syntax",
            Self::TooComplex => "too_complex",
            Self::Field => "field",
            Self::Duplicate => "duplicate",
            Self::NotRead => "not_read",
            Self::NotSupported => "not_supported",
            Self::FieldIgnored => "field_ignored",
            Self::NotWatched => "not_watched",
            Self::NotServed => "not_served",
            Self::Forbidden => "forbidden",
            Self::Unreachable => "unreachable",
            Self::Stale => "stale",
            Self::UnknownService => "unknown_service",
            Self::UnknownPort => "unknown_port",
            Self::UnknownSubset => "unknown_subset",
            Self::UnsupportedBackend => "unsupported_backend",
            Self::InvalidDelegate => "invalid_delegate",
            Self::EmptySubset => "empty_subset",
            Self::HiddenRule => "hidden_rule",
            Self::NotHttp => "not_http",
            Self::UndeclaredProtocol => "undeclared_protocol",
            Self::UdpUnprotected => "udp_unprotected",
            Self::Weights => "weights",
            Self::SameHost => "same_host",
            Self::OtherNamespace => "other_namespace",
            Self::UnknownGateway => "unknown_gateway",
            Self::UnusedHost => "unused_host",
            Self::ServerConflict => "server_conflict",
            Self::InvalidCertificate => "invalid_certificate",
            Self::SelectsNothing => "selects_nothing",
            Self::UnknownClient => "unknown_client",
            Self::ContradictingRules => "contradicting_rules",
            Self::PlainText => "plain_text",
            Self::EndsFailover => "ends_failover",
            Self::RefusedClient => "refused_client",
            Self::TokenNotRequired => "token_not_required",
            Self::OpenService => "open_service",
            Self::UnknownProvider => "unknown_provider",
            Self::AuthorizerNotAsked => "authorizer_not_asked",
            Self::SameWorkloads => "same_workloads",
            Self::RejectedByProxy => "rejected_by_proxy",
            Self::AddressInUse => "address_in_use",
            Self::QuotaExceeded => "quota_exceeded",
            Self::FileNotAllowed => "file_not_allowed",
            Self::GlobalHostIgnored => "global_host_ignored",
            Self::NotRootNamespace => "not_root_namespace",
            Self::MetadataIgnored => "metadata_ignored",
            Self::InvalidExport => "invalid_export",
            Self::ExportLimited => "export_limited",
            Self::UnknownCluster => "unknown_cluster",
            Self::UnknownImport => "unknown_import",
            Self::UnknownWaypoint => "unknown_waypoint",
            Self::RouteBlocksFailover => "route_blocks_failover",
            Self::MeshDisabled => "mesh_disabled",
            Self::GatewayOnly => "gateway_only",
        }
    }
}
