//! `traffic`: the calls and the data between clusters within the last minute.

mod text;

use std::collections::{BTreeMap, BTreeSet};

use federation_api::convert::traffic::report_from_wire;
use federation_api::federation::{CallerTraffic, Flow, TrafficRequest, TrafficResponse};
use federation_model::spelling::{nearest_service, suggestion};
use federation_model::traffic::{ImportKey, TrafficReport, TrafficStats, whole_per_minute};
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use crate::client::{Client, invalid_response};
use crate::failure::Failure;
use crate::output::{format_age, note};

/// The calls between clusters.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Traffic {
    /// One row per calling cluster, service and serving cluster.
    pub calls: Vec<TrafficRow>,
    /// One row per direction between two clusters. Empty in the report of one service.
    pub links: Vec<LinkRow>,
    /// No proxy counts the calls to these imports during their outages.
    pub unavailable: Vec<UnavailableRow>,
    /// Their agents do not report now, so their calls are old or missing.
    pub silent_clusters: Vec<String>,
}

/// An import that was unavailable within the last minute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnavailableRow {
    /// The calling cluster.
    pub from: String,
    pub service: String,
    /// The part of the last minute.
    pub millis: u64,
    /// The code of the problem.
    pub cause: String,
    pub is_ongoing: bool,
}

/// The data from one cluster to another: the requests of its clients, and the responses of its
/// services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LinkRow {
    /// The sending cluster.
    pub from: String,
    /// The receiving cluster.
    pub to: String,
    /// The throughput.
    pub bytes_per_second: u64,
    /// Retransmitted TCP segments per million; absent if the east-west gateways report no segments.
    pub retransmitted_ppm: Option<u32>,
}

/// Calls from one cluster to one service. Rates are per minute, because many services have less
/// than one call per second.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TrafficRow {
    /// The calling cluster.
    pub from: String,
    /// `namespace/name` of the known calling workloads.
    pub workloads: BTreeSet<String>,
    pub service: String,
    /// The cluster that served the calls; absent if unknown.
    pub served_by: Option<String>,
    /// Requests per minute, and connections whose requests no proxy counted. The dashboard shows
    /// this rate.
    pub per_minute: u64,
    /// Requests per minute. Zero if only a gateway sees the calls.
    pub requests_per_minute: u64,
    /// New connections per minute.
    pub connections_per_minute: u64,
    /// The average number of open connections at the east-west gateways.
    pub open_connections: f64,
    /// Failed requests or connections, in thousandths.
    pub failed_share: u32,
    /// Percentiles of the latency in microseconds, if measured. Without requests: until the first
    /// response of a connection.
    pub p50_micros: Option<u32>,
    /// The 95th percentile.
    pub p95_micros: Option<u32>,
    /// The 99th percentile.
    pub p99_micros: Option<u32>,
    /// Bytes per second from the clients.
    pub sent_bytes_per_second: u64,
    /// Bytes per second to the clients.
    pub received_bytes_per_second: u64,
}

/// Reads the calls to `service`, or to all services, from `caller` or from all clusters.
pub async fn fetch(
    client: &Client,
    service: Option<&ServiceId>,
    caller: Option<&ClusterId>,
) -> Result<Traffic, Failure> {
    let request = TrafficRequest {
        service: service.map(Into::into),
        caller: caller.map(ToString::to_string).unwrap_or_default(),
    };
    let traffic = report(client.call(client.admin.traffic(request)).await?)?;

    if let Some(service) = service
        && traffic.calls.is_empty()
        && let Ok(catalog) = client.catalog(None).await
        && !catalog.view.exports.contains_key(service)
    {
        let similar = suggestion(nearest_service(service, catalog.view.exports.keys()));
        note(format_args!(
            "warning: no cluster exports {service}{similar}"
        ));
    }

    Ok(traffic)
}

/// Creates the report from the response of a server.
pub fn report(response: TrafficResponse) -> Result<Traffic, Failure> {
    let TrafficResponse {
        callers,
        flows,
        silent_clusters,
    } = response;
    let unavailable = unavailable_rows(&callers)?;

    let mut calls = Vec::new();
    for of_caller in callers {
        let interval_ms = of_caller.interval_millis.max(1);
        let traffic = report_from_wire(interval_ms, of_caller.calls, of_caller.edges, false);
        calls.extend(rows(&of_caller.caller, &traffic.map_err(invalid_response)?));
    }

    let link = |Flow {
                    from,
                    to,
                    bytes_per_second,
                    retransmitted_ppm,
                }| LinkRow {
        from,
        to,
        bytes_per_second,
        retransmitted_ppm,
    };

    Ok(Traffic {
        calls,
        links: flows.into_iter().map(link).collect(),
        unavailable,
        silent_clusters,
    })
}

/// Empty if all clusters report.
pub(super) fn silent_clusters_text(clusters: &[String]) -> String {
    if clusters.is_empty() {
        return String::new();
    }

    format!(
        "Note: the server gets no reports from {}, so that traffic is old or missing\n",
        clusters.join(", ")
    )
}

pub(super) fn unavailable_rows(callers: &[CallerTraffic]) -> Result<Vec<UnavailableRow>, Failure> {
    let mut rows = Vec::new();
    for of_caller in callers {
        for outage in &of_caller.unavailable {
            let service = ServiceId::try_from(outage.service.clone().unwrap_or_default());
            rows.push(UnavailableRow {
                from: of_caller.caller.clone(),
                service: service.map_err(invalid_response)?.to_string(),
                millis: outage.millis,
                cause: outage.cause.clone(),
                is_ongoing: outage.is_ongoing,
            });
        }
    }
    Ok(rows)
}

impl UnavailableRow {
    pub(super) fn to_text(&self) -> String {
        format!(
            "{} was unavailable in {} for {} of the last minute{} [{}]\n",
            self.service,
            self.from,
            format_age(self.millis),
            if self.is_ongoing {
                ", and still is"
            } else {
                ""
            },
            self.cause
        )
    }
}

fn rows(caller: &str, traffic: &TrafficReport) -> Vec<TrafficRow> {
    let mut workloads: BTreeMap<ImportKey, BTreeSet<String>> = BTreeMap::new();
    for edge in traffic.edges.keys() {
        if let Some((import, name)) = edge.import().zip(edge.source.qualified_name()) {
            workloads.entry(import).or_default().insert(name);
        }
    }

    let used = traffic
        .imports
        .iter()
        .filter(|(_, stats)| stats.has_calls());
    used.map(|(import, stats)| TrafficRow {
        workloads: workloads.remove(import).unwrap_or_default(),
        ..row(caller, import, stats, traffic.interval_ms)
    })
    .collect()
}

fn row(
    from: &str,
    (service, served_by): &ImportKey,
    stats: &TrafficStats,
    interval_ms: u32,
) -> TrafficRow {
    let per_second = |bytes: u64| bytes.saturating_mul(1_000).div_ceil(interval_ms.into());

    let per_minute = |count| whole_per_minute(count, interval_ms);
    TrafficRow {
        from: from.to_owned(),
        service: service.to_string(),
        workloads: BTreeSet::new(),
        served_by: served_by.as_ref().map(ToString::to_string),
        per_minute: per_minute(stats.calls()),
        requests_per_minute: per_minute(stats.requests),
        connections_per_minute: per_minute(stats.connections),
        open_connections: stats.figures(interval_ms).open_connections,
        failed_share: stats.failed_share().unwrap_or_default(),
        p50_micros: stats.latencies.percentile(50),
        p95_micros: stats.latencies.percentile(95),
        p99_micros: stats.latencies.percentile(99),
        sent_bytes_per_second: per_second(stats.bytes_sent),
        received_bytes_per_second: per_second(stats.bytes_received),
    }
}
