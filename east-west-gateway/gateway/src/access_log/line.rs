//! The fields of a line. Unknown ones are left out.

use std::net::SocketAddr;

use agent_data_plane::{GatewayPaths, ServicePortId};
use east_west_gateway_route::RefusalReason;
use federation_model::{ClusterId, SpiffeId};
use serde::Serialize;

use crate::metrics::Direction;
use crate::relay::RelayOutcome;
use crate::transport::Transport;

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Line {
    /// When the connection ended.
    pub(super) time: String,
    direction: &'static str,
    pub(super) protocol: &'static str,
    pub(crate) client: SocketAddr,
    /// `namespace/name` of the calling workload, according to the gateway of its cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) workload: Option<String>,
    /// The verified certificate of the client, or of its gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) identity: Option<SpiffeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_cluster: Option<ClusterId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) service: Option<ServicePortId>,
    /// The SNI, if it names no service. It is the client's text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) server_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_cluster: Option<ClusterId>,
    /// The endpoint or gateway that was tried last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) upstream: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<Path>,
    /// The cluster that forwards the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) via: Option<ClusterId>,
    /// Number of targets that were tried for a local client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) attempts: Option<u32>,
    /// From the client.
    pub(super) bytes_sent: u64,
    pub(super) bytes_received: u64,
    pub(super) duration_ms: u64,
    pub(super) verdict: Verdict,
    /// As in the label `reason` of the metrics.
    pub(super) reason: &'static str,
    /// The AuthorizationPolicies that have denied the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) policy: Option<String>,
    /// Whether the exporter's gateway has denied the last attempt.
    #[serde(skip)]
    pub(crate) is_denied_by_exporter: bool,
}

/// The way to the server's cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Path {
    /// The client and the server are in this cluster.
    Local,
    Direct,
    /// The server's cluster has opened the connection.
    Reverse,
    Relay,
    /// This gateway forwards TLS to another cluster.
    Forwarded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Completed,
    /// The client may not use the service.
    Denied,
    /// The connection reached no endpoint for another reason.
    Refused,
    /// An error or the gateway ended an open connection.
    Interrupted,
}

impl Line {
    pub(super) fn new(direction: Direction, client: SocketAddr) -> Self {
        Self {
            time: String::new(),
            direction: direction.label(),
            protocol: Transport::Tcp.as_str(),
            client: SocketAddr::new(client.ip().to_canonical(), client.port()),
            workload: None,
            identity: None,
            client_cluster: None,
            service: None,
            server_name: None,
            server_cluster: None,
            upstream: None,
            path: None,
            via: None,
            attempts: None,
            bytes_sent: 0,
            bytes_received: 0,
            duration_ms: 0,
            verdict: Verdict::Completed,
            reason: "",
            policy: None,
            is_denied_by_exporter: false,
        }
    }

    pub(super) fn is_error_of_unverified_client(&self) -> bool {
        let is_unverified = if self.direction == Direction::Ingress.label() {
            self.identity.is_none()
        } else {
            self.reason == RefusalReason::NotLocal.label()
        };
        is_unverified && self.verdict != Verdict::Completed
    }
}

impl Path {
    /// The path to `cluster` at an address of another cluster's gateways.
    pub(super) fn to_remote(
        paths: &GatewayPaths,
        cluster: &ClusterId,
        address: SocketAddr,
    ) -> Self {
        if paths.relay_at(cluster, address).is_some() {
            Self::Relay
        } else if paths.tag_at(cluster, address).is_some() {
            Self::Reverse
        } else {
            Self::Direct
        }
    }
}

impl From<RefusalReason> for Verdict {
    fn from(reason: RefusalReason) -> Self {
        match reason {
            RefusalReason::PolicyDenied
            | RefusalReason::NotExportedToCaller
            | RefusalReason::NotLocal
            | RefusalReason::Revoked => Self::Denied,
            _ => Self::Refused,
        }
    }
}

impl From<&RelayOutcome> for Verdict {
    fn from(outcome: &RelayOutcome) -> Self {
        match outcome {
            RelayOutcome::Finished | RelayOutcome::Idle | RelayOutcome::Lifetime => Self::Completed,
            RelayOutcome::Closed(_) | RelayOutcome::Failed(_) => Self::Interrupted,
        }
    }
}
