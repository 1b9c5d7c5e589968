//! Traffic statistics. The messages name the imports of a [`TrafficReport`] `calls`.

use federation_model::edge::{Edge, Name, Security, TrafficProtocol, WorkloadId};
use federation_model::traffic::{
    Edges, ImportKey, Latencies, MAX_EDGES, MAX_IMPORTS, TrafficReport, TrafficStats,
};

use super::{ConvertError, Problem, field};
use crate::federation as wire;

/// Number of different latency buckets.
const MAX_BUCKETS: usize = 256;

impl TryFrom<wire::ClusterEdges> for TrafficReport {
    type Error = ConvertError;
    fn try_from(from: wire::ClusterEdges) -> Result<Self, ConvertError> {
        report_from_wire(
            from.interval_millis,
            Vec::new(),
            from.edges,
            from.is_truncated,
        )
    }
}

impl From<&TrafficReport> for wire::ClusterEdges {
    fn from(from: &TrafficReport) -> Self {
        let edges = edges_to_wire(&from.edges);
        Self {
            interval_millis: from.interval_ms,
            edges,
            is_truncated: from.is_truncated,
        }
    }
}

/// Converts the fields of a message with a report.
///
/// # Errors
/// If a list is too long, or a name or histogram is invalid.
pub fn report_from_wire(
    interval_ms: u32,
    calls: Vec<wire::Calls>,
    edges: Vec<wire::Edge>,
    is_truncated: bool,
) -> Result<TrafficReport, ConvertError> {
    let imports = field::map("calls", calls, MAX_IMPORTS, import_from_wire)?;
    Ok(TrafficReport {
        interval_ms,
        imports,
        edges: edges_from_wire(edges)?,
        is_truncated,
    })
}

/// A protocol of a later release counts as TCP, and its security as unknown.
fn edges_from_wire(from: Vec<wire::Edge>) -> Result<Edges, ConvertError> {
    let all: Vec<_> = field::list("edges", from, MAX_EDGES, |from| {
        let edge = Edge {
            protocol: match from.protocol() {
                wire::EdgeProtocol::Http => TrafficProtocol::Http,
                wire::EdgeProtocol::Grpc => TrafficProtocol::Grpc,
                wire::EdgeProtocol::Tcp | wire::EdgeProtocol::Unspecified => TrafficProtocol::Tcp,
                wire::EdgeProtocol::Udp => TrafficProtocol::Udp,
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

        Ok((
            edge,
            stats_from_wire(field::required("calls", from.calls)?)?,
        ))
    })?;

    let mut edges = Edges::new();
    all.into_iter()
        .for_each(|(edge, stats)| edges.entry(edge.into()).or_default().add(&stats));
    Ok(edges)
}

/// Converts the first [`MAX_EDGES`] edges.
pub fn edges_to_wire(from: &Edges) -> Vec<wire::Edge> {
    let edges = from.iter().take(MAX_EDGES).map(|(edge, stats)| {
        let protocol = match edge.protocol {
            TrafficProtocol::Http => wire::EdgeProtocol::Http,
            TrafficProtocol::Grpc => wire::EdgeProtocol::Grpc,
            TrafficProtocol::Tcp => wire::EdgeProtocol::Tcp,
            TrafficProtocol::Udp => wire::EdgeProtocol::Udp,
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
        Ok(Self::new(
            field::optional("cluster", &from.cluster)?,
            &from.namespace,
            &from.name,
        ))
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

/// Converts the traffic to one imported service.
///
/// # Errors
/// If a name or the histogram is invalid.
pub fn import_from_wire(mut from: wire::Calls) -> Result<(ImportKey, TrafficStats), ConvertError> {
    let key = (
        field::nested("service", from.service.take())?,
        field::optional("target_cluster", &from.target_cluster)?,
    );
    Ok((key, stats_from_wire(from)?))
}

fn stats_from_wire(from: wire::Calls) -> Result<TrafficStats, ConvertError> {
    let buckets = from.latency_buckets;
    let counts = from.latency_counts;
    if buckets.len() != counts.len() || buckets.len() > MAX_BUCKETS {
        let problem = Problem::Contradiction("not one bucket for each count");
        return Err(ConvertError::new("latency_buckets", problem));
    }

    Ok(TrafficStats {
        connections: from.connections,
        failed_connections: from.failed_connections,
        requests: from.requests,
        failed_requests: from.failed_requests,
        opaque_connections: [from.opaque_connections, from.failed_opaque_connections],
        failed_attempts: from.failed_attempts,
        trials: from.trials,
        failed_trials: from.failed_trials,
        open_ms: from.open_millis,
        unresolved: from.unresolved,
        bytes_sent: from.bytes_sent,
        bytes_received: from.bytes_received,
        latencies: Latencies::from_buckets(buckets.into_iter().zip(counts)),
    })
}

/// Converts the traffic to one imported service.
pub fn import_to_wire(((service, target), stats): (&ImportKey, &TrafficStats)) -> wire::Calls {
    let target_cluster = field::text_or_empty(target.as_ref());
    wire::Calls {
        service: Some(service.into()),
        target_cluster,
        ..stats_to_wire(stats)
    }
}

fn stats_to_wire(stats: &TrafficStats) -> wire::Calls {
    let (latency_buckets, latency_counts) = stats.latencies.buckets().unzip();

    let [opaque_connections, failed_opaque_connections] = stats.opaque_connections;
    wire::Calls {
        service: None,
        target_cluster: String::new(),
        opaque_connections,
        failed_opaque_connections,
        connections: stats.connections,
        failed_connections: stats.failed_connections,
        requests: stats.requests,
        failed_requests: stats.failed_requests,
        failed_attempts: stats.failed_attempts,
        trials: stats.trials,
        failed_trials: stats.failed_trials,
        open_millis: stats.open_ms,
        unresolved: stats.unresolved,
        bytes_sent: stats.bytes_sent,
        bytes_received: stats.bytes_received,
        latency_buckets,
        latency_counts,
    }
}
