//! Edges of the service graph.

use federation_model::edge::{Edge, Edges, MAX_EDGES, Name, Protocol, Security, WorkloadId};
use federation_model::graph::ClusterEdges;

use super::measurements::{stats_from_wire, stats_to_wire};
use super::{ConvertError, field};
use crate::federation as wire;

/// Converts at most [`MAX_EDGES`] edges. A protocol of a later release counts as TCP, and its security as unknown.
///
/// # Errors
/// If there are more, or a cluster or histogram is invalid.
pub fn edges_from_wire(from: Vec<wire::Edge>) -> Result<Edges, ConvertError> {
    let all: Vec<_> = field::list("edges", from, MAX_EDGES, |from| {
        let edge = Edge {
            protocol: match from.protocol() {
                wire::EdgeProtocol::Http => Protocol::Http,
                wire::EdgeProtocol::Grpc => Protocol::Grpc,
                wire::EdgeProtocol::Tcp | wire::EdgeProtocol::Unspecified => Protocol::Tcp,
                wire::EdgeProtocol::Udp => Protocol::Udp,
            },
            security: match from.security() {
                wire::EdgeSecurity::Plaintext => Security::Plaintext,
                wire::EdgeSecurity::Gateway => Security::Gateway,
                wire::EdgeSecurity::Mtls => Security::Mtls,
                wire::EdgeSecurity::Unspecified => Security::Unknown,
            },
            host: Name::new(&from.host),
            source: field::nested("source", from.source)?,
            destination: field::nested("destination", from.destination)?,
        };
        Ok((edge, stats_from_wire(field::required("calls", from.calls)?)?))
    })?;
    let mut edges = Edges::new();
    all.into_iter().for_each(|(edge, stats)| edges.entry(edge.into()).or_default().add(&stats));
    Ok(edges)
}

/// Converts the first [`MAX_EDGES`] edges.
pub fn edges_to_wire(from: &Edges) -> Vec<wire::Edge> {
    let edges = from.iter().take(MAX_EDGES).map(|(edge, stats)| {
        let protocol = match edge.protocol {
            Protocol::Http => wire::EdgeProtocol::Http,
            Protocol::Grpc => wire::EdgeProtocol::Grpc,
            Protocol::Tcp => wire::EdgeProtocol::Tcp,
            Protocol::Udp => wire::EdgeProtocol::Udp,
        };
        let security = match edge.security {
            Security::Plaintext => wire::EdgeSecurity::Plaintext,
            Security::Gateway => wire::EdgeSecurity::Gateway,
            Security::Mtls => wire::EdgeSecurity::Mtls,
            Security::Unknown => wire::EdgeSecurity::Unspecified,
        };
        wire::Edge {
            source: Some((&edge.source).into()),
            host: edge.host.as_str().to_owned(),
            destination: Some((&edge.destination).into()),
            protocol: protocol.into(),
            security: security.into(),
            calls: Some(stats_to_wire(stats)),
        }
    });
    edges.collect()
}

impl TryFrom<wire::WorkloadId> for WorkloadId {
    type Error = ConvertError;
    fn try_from(from: wire::WorkloadId) -> Result<Self, ConvertError> {
        Ok(Self::new(field::optional("cluster", &from.cluster)?, &from.namespace, &from.name))
    }
}

impl From<&WorkloadId> for wire::WorkloadId {
    fn from(from: &WorkloadId) -> Self {
        Self {
            cluster: field::text_or_empty(from.cluster.as_ref()),
            namespace: from.namespace.as_str().to_owned(),
            name: from.name.as_str().to_owned(),
        }
    }
}

impl TryFrom<wire::ClusterEdges> for ClusterEdges {
    type Error = ConvertError;
    fn try_from(from: wire::ClusterEdges) -> Result<Self, ConvertError> {
        let edges = edges_from_wire(from.edges)?;
        Ok(Self { interval_ms: from.interval_millis, edges, is_truncated: from.is_truncated })
    }
}

impl From<&ClusterEdges> for wire::ClusterEdges {
    fn from(from: &ClusterEdges) -> Self {
        let edges = edges_to_wire(&from.edges);
        Self { interval_millis: from.interval_ms, edges, is_truncated: from.is_truncated }
    }
}
