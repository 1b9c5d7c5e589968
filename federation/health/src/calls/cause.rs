//! The causes of unhealthy calls, and their names.

use serde::Serialize;

/// Why calls are not healthy. If several causes apply, the first one is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// No gateway of the cluster runs.
    NoGateway,
    /// The gateways of the exporting cluster do not respond to the calling one.
    GatewaysUnreachable,
    /// The same, although they respond to other clusters, or neither cluster reaches the other.
    LinkDown,
    /// Neither cluster has an inbound address, and the exporting one has no usable relay.
    NoRelay,
    /// The exporting cluster has no inbound address and no usable relay, and the calling one
    /// accepts no reverse sessions.
    NoInternalPort,
    /// Only relays lead to the exporting cluster, and the failover policy allows none of their
    /// regions.
    RelayNotAllowed,
    /// An AuthorizationPolicy of the exporting cluster denies the connections.
    PolicyDenied,
    /// Connections fail while an east-west gateway on their path is at a limit.
    GatewayFull,
    /// Connections fail, according to the gateways and Envoys of the calling cluster.
    ConnectionsFail,
    /// Requests fail, according to the Envoys of the calling cluster.
    RequestsFail,
    /// The exporting cluster has no ready endpoint.
    NoReadyEndpoints,
    /// Clients still use a service that is no longer exported to their cluster.
    NotExported,
    /// The active cluster does not export the service to the calling one.
    ActiveNotExported,
    /// All exporting clusters are drained.
    Drained,
    /// The failover policy of the calling cluster allows none of the exporting clusters.
    NotAllowed,
    /// Too few endpoints are ready.
    FewReadyEndpoints,
    /// The direct link to the exporting cluster is cut, and a relay replaces it.
    DirectLinkCut,
    /// The agent of the exporting cluster is disconnected: its endpoints may have changed.
    ExporterDisconnected,
    /// The agent of the calling cluster is disconnected: its measurements are missing.
    CallerDisconnected,
    /// A cause that this version does not know.
    Other,
}

impl Cause {
    /// All causes.
    pub const ALL: [Self; 20] = [
        Self::NoGateway,
        Self::GatewaysUnreachable,
        Self::LinkDown,
        Self::NoRelay,
        Self::NoInternalPort,
        Self::RelayNotAllowed,
        Self::PolicyDenied,
        Self::GatewayFull,
        Self::ConnectionsFail,
        Self::RequestsFail,
        Self::NoReadyEndpoints,
        Self::NotExported,
        Self::ActiveNotExported,
        Self::Drained,
        Self::NotAllowed,
        Self::FewReadyEndpoints,
        Self::DirectLinkCut,
        Self::ExporterDisconnected,
        Self::CallerDisconnected,
        Self::Other,
    ];

    /// The name in JSON and metrics.
    pub fn code(self) -> &'static str {
        match self {
            Self::NoGateway => "no_gateway",
            Self::GatewaysUnreachable => "gateways_unreachable",
            Self::LinkDown => "link_down",
            Self::NoRelay => "no_relay",
            Self::NoInternalPort => "no_internal_port",
            Self::RelayNotAllowed => "relay_not_allowed",
            Self::PolicyDenied => "policy_denied",
            Self::GatewayFull => "gateway_full",
            Self::ConnectionsFail => "connections_fail",
            Self::RequestsFail => "requests_fail",
            Self::NoReadyEndpoints => "no_ready_endpoints",
            Self::NotExported => "not_exported",
            Self::ActiveNotExported => "active_not_exported",
            Self::Drained => "drained",
            Self::NotAllowed => "not_allowed",
            Self::FewReadyEndpoints => "few_ready_endpoints",
            Self::DirectLinkCut => "direct_link_cut",
            Self::ExporterDisconnected => "exporter_disconnected",
            Self::CallerDisconnected => "caller_disconnected",
            Self::Other => "other",
        }
    }

    /// Whether it is about the link between two clusters, and about neither of them.
    pub fn is_about_link(self) -> bool {
        matches!(self, Self::LinkDown | Self::DirectLinkCut)
    }

    /// The cause with this name.
    pub fn from_code(code: &str) -> Self {
        Self::ALL
            .into_iter()
            .find(|cause| cause.code() == code)
            .unwrap_or(Self::Other)
    }
}
