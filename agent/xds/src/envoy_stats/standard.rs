//! Reads traffic from the standard metrics. `telemetry/metrics.rs` has the format of their key.

use std::sync::Arc;

use agent_data_plane::workload_info::WorkloadInfo;
use agent_envoy_api::io::prometheus::client::{Metric, MetricFamily};
use agent_ir::Clusterset;
use federation_model::SpiffeId;
use federation_model::edge::{
    Edge, Name, Security, TrafficProtocol, WorkloadId, is_reported_by_client,
};
use federation_model::traffic::failure::{NO_RESPONSE, is_failed_request};
use federation_model::traffic::{Edges, TrafficKey, TrafficReport, TrafficStats};

use super::imports::is_known;
use super::values::{latencies, to_u32, to_u64};

/// Envoy's response flags for a connection that was not established.
const NOT_CONNECTED: [&str; 6] = ["UF", "UH", "UO", "URX", "NR", "NC"];

/// The state of one Envoy's stream.
#[derive(Debug, Default)]
pub(super) struct StandardReader {
    /// The bytes of open connections at the last flush. Envoy reports totals for them, and counts
    /// them again at their end.
    open: Option<Edges>,
}

/// The key of a series. A missing value is empty.
struct Key<'a> {
    is_source: bool,
    flags: &'a str,
    status: Option<u16>,
    grpc_status: Option<u8>,
    host: &'a str,
    peer: Option<SpiffeId>,
    description: Option<&'a str>,
}

impl StandardReader {
    /// Records the traffic in one flush that the Envoy of `local` is responsible for.
    pub(super) fn read(
        &mut self,
        metrics: &[MetricFamily],
        local: &WorkloadId,
        config: &Clusterset,
        report: &mut TrafficReport,
    ) {
        let mut edges = Edges::new();

        let mut open = Edges::new();
        for family in metrics {
            // Most series are idle.
            let Some(metric) = family.metric.first().filter(|metric| value(metric) > 0.0) else {
                continue;
            };

            let Some((name, key)) = family.name.as_deref().and_then(parse_name) else {
                continue;
            };

            if !key.is_source && is_reported_by_client(key.peer.as_ref(), key.description, key.host)
            {
                continue;
            }

            let (sum, name) = name
                .strip_suffix("_open")
                .map_or((&mut edges, name), |name| (&mut open, name));
            let edge = key.edge(name.starts_with("tcp_"), local, config);

            if key.is_source
                && name == "requests_total"
                && let Some(failures) = key.failures_beyond_cluster_stats(to_u32(value(metric)))
            {
                let import = edge.import().filter(|import| is_known(config, import));
                report.record(&TrafficKey { import, edge: None }, &failures);
            }

            sum.entry(Arc::new(edge))
                .or_default()
                .add(&key.stats(name, metric));
        }

        // Another agent has counted the bytes until the first flush.
        if let Some(before) = &self.open {
            open.iter()
                .for_each(|(edge, stats)| edges.entry(Arc::clone(edge)).or_default().add(stats));
            for (edge, counted) in before {
                let stats = edges.entry(Arc::clone(edge)).or_default();
                stats.bytes_sent = stats.bytes_sent.saturating_sub(counted.bytes_sent);
                stats.bytes_received = stats.bytes_received.saturating_sub(counted.bytes_received);
            }
        }

        self.open = Some(open);

        for (edge, stats) in edges.into_iter().filter(|(_, stats)| !stats.is_empty()) {
            report.record(
                &TrafficKey {
                    import: None,
                    edge: Some(edge),
                },
                &stats,
            );
        }
    }
}

/// For a histogram, the number of its samples since the last flush.
fn value(metric: &Metric) -> f64 {
    let samples = || Some(metric.summary.as_ref()?.sample_count? as f64);
    metric
        .counter
        .and_then(|counter| counter.value)
        .or_else(|| metric.gauge?.value)
        .or_else(samples)
        .unwrap_or_default()
}

/// Splits `istio.<metric>._key.<key>$`. Custom labels can follow, which need not be UTF-8.
fn parse_name(name: &[u8]) -> Option<(&str, Key<'_>)> {
    let name = name
        .strip_prefix(b"istio.")?
        .split(|byte| *byte == b'$')
        .next()?;
    let (metric, key) = str::from_utf8(name).ok()?.split_once("._key.")?;
    let fields: Vec<&str> = key.splitn(8, ';').collect();

    let [
        reporter,
        _overridden,
        flags,
        status,
        grpc_status,
        host,
        peer,
        subject,
    ] = fields.try_into().ok()?;

    let peer = peer.parse().ok();
    let description = subject.strip_prefix("description=");
    let status = status.parse().ok();
    let grpc_status = grpc_status.parse().ok();

    Some((
        metric,
        Key {
            is_source: reporter == "s",
            flags,
            status,
            grpc_status,
            host,
            peer,
            description,
        },
    ))
}

impl Key<'_> {
    /// The failures of `count` requests that the statistics of Envoy's clusters lack. These count
    /// only response headers, by their HTTP status.
    fn failures_beyond_cluster_stats(&self, count: u32) -> Option<TrafficStats> {
        let requests = match self.status? {
            NO_RESPONSE => count,
            // With flags, Envoy has made the gRPC status from an HTTP status, which the cluster has
            // counted.
            ..500 if self.flags == "-" && is_failed_request(self.status, self.grpc_status) => 0,
            _ => return None,
        };

        Some(TrafficStats {
            requests,
            failed_requests: count,
            ..TrafficStats::default()
        })
    }

    fn is_connected(&self) -> bool {
        !self
            .flags
            .split(',')
            .any(|flag| NOT_CONNECTED.contains(&flag))
    }

    fn edge(&self, is_tcp: bool, local: &WorkloadId, config: &Clusterset) -> Edge {
        let (workload, cluster) = WorkloadInfo::identify(
            self.description,
            self.peer.as_ref(),
            &config.trust.cluster_domains,
        );
        let peer = WorkloadId::new(cluster, &workload.namespace, &workload.name);

        // After a timeout or a reset, the client has no certificate either. Envoy can also answer
        // by itself.
        let has_upstream = self.flags == "-"
            && (self.description.is_some() || self.host == crate::telemetry::PASSTHROUGH);
        let security = match &self.peer {
            None if self.is_source && !has_upstream => Security::Unknown,
            peer => Security::with_peer(peer.as_ref(), &config.trust.trust_domain),
        };

        let protocol = match self.grpc_status {
            _ if is_tcp => TrafficProtocol::Tcp,
            None => TrafficProtocol::Http,
            Some(_) => TrafficProtocol::Grpc,
        };

        let (source, destination) = if self.is_source {
            (local.clone(), peer)
        } else {
            (peer, local.clone())
        };

        Edge {
            source,
            host: Name::new(self.host),
            destination,
            protocol,
            security,
        }
    }

    fn stats(&self, name: &str, metric: &Metric) -> TrafficStats {
        let mut stats = TrafficStats::default();
        let count = to_u32(value(metric));

        let bytes = to_u64(
            metric
                .summary
                .as_ref()
                .map_or_else(|| value(metric), |sizes| sizes.sample_sum()),
        );

        match (name, &metric.summary) {
            ("requests_total", _) => {
                let has_failed = is_failed_request(self.status, self.grpc_status);
                stats.requests = count;
                stats.failed_requests = if has_failed { count } else { 0 };
            }
            ("request_duration_milliseconds", Some(times)) => {
                stats.latencies = latencies(times, count)
            }
            ("tcp_connections_opened_total", _) => stats.connections = count,
            ("tcp_connections_closed_total", _) if !self.is_connected() => {
                stats.connections = count;
                stats.failed_connections = count;
            }
            ("request_bytes" | "tcp_received_bytes_total", _) => stats.bytes_sent = bytes,
            ("response_bytes" | "tcp_sent_bytes_total", _) => stats.bytes_received = bytes,
            _ => {}
        }

        stats
    }
}
