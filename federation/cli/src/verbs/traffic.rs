//! `traffic`: the calls and the data between clusters within the last minute.

use std::collections::BTreeMap;

use federation_api::convert::traffic::import_from_wire;
use federation_api::federation::{CallerTraffic, Flow, TrafficRequest, TrafficResponse};
use federation_model::spelling::{nearest_service, suggestion};
use federation_model::traffic::{TrafficStats, whole_per_minute};
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, format_bytes, format_micros, format_share, note};

/// The calls between clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// One row per calling cluster, service and serving cluster.
    pub calls: Vec<TrafficRow>,
    /// One row per direction between two clusters. Empty in the report of one service.
    pub links: Vec<LinkRow>,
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TrafficRow {
    /// The calling cluster.
    pub from: String,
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
pub fn report(TrafficResponse { callers, flows }: TrafficResponse) -> Result<Traffic, Failure> {
    let mut calls = Vec::new();
    for CallerTraffic {
        caller,
        interval_millis,
        calls: of_caller,
    } in callers
    {
        let of_caller: Result<BTreeMap<_, _>, _> =
            of_caller.into_iter().map(import_from_wire).collect();
        let of_caller =
            of_caller.map_err(|error| Failure::new(Kind::Refused, error.to_string()))?;
        let successful = of_caller.iter().filter(|(_, stats)| stats.has_calls());

        calls.extend(successful.map(|((service, target), stats)| {
            row(
                &caller,
                service,
                target.as_ref(),
                stats,
                interval_millis.max(1),
            )
        }));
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
    })
}

fn row(
    from: &str,
    service: &ServiceId,
    served_by: Option<&ClusterId>,
    stats: &TrafficStats,
    interval_ms: u32,
) -> TrafficRow {
    let per_second = |bytes: u64| bytes.saturating_mul(1_000).div_ceil(interval_ms.into());

    let per_minute = |count| whole_per_minute(count, interval_ms);
    TrafficRow {
        from: from.to_owned(),
        service: service.to_string(),
        served_by: served_by.map(ToString::to_string),
        per_minute: per_minute(stats.calls()),
        requests_per_minute: per_minute(stats.requests),
        connections_per_minute: per_minute(stats.connections),
        failed_share: stats.failed_share().unwrap_or_default(),
        p50_micros: stats.latencies.percentile(50),
        p95_micros: stats.latencies.percentile(95),
        p99_micros: stats.latencies.percentile(99),
        sent_bytes_per_second: per_second(stats.bytes_sent),
        received_bytes_per_second: per_second(stats.bytes_received),
    }
}

impl Report for Traffic {
    fn to_text(&self) -> String {
        if self.links.is_empty() {
            return self.calls_text();
        }

        let mut links = Table::new(&["FROM", "TO", "BYTES/S", "RETRANSMITTED"]);
        for link in &self.links {
            let retransmitted = link
                .retransmitted_ppm
                .map(|ppm| format!("{:.2} %", f64::from(ppm) / 10_000.0));

            links.row([
                link.from.clone(),
                link.to.clone(),
                format_bytes(link.bytes_per_second),
                retransmitted.unwrap_or_default(),
            ]);
        }

        format!(
            "{}\nBetween clusters:\n{}",
            self.calls_text(),
            links.to_text()
        )
    }
}

impl Traffic {
    fn calls_text(&self) -> String {
        if self.calls.is_empty() {
            return "No traffic in the last minute\n".to_owned();
        }

        let headings = [
            "FROM",
            "SERVICE",
            "SERVED BY",
            "RATE/MIN",
            "REQ/MIN",
            "CONN/MIN",
            "FAILED",
            "P50",
            "P95",
            "P99",
            "SENT/S",
            "RECEIVED/S",
        ];

        let mut table = Table::new(&headings);
        for row in &self.calls {
            let time = |micros: Option<u32>| micros.map(format_micros).unwrap_or_default();

            let requests = Some(row.requests_per_minute).filter(|requests| *requests > 0);
            table.row([
                row.from.clone(),
                row.service.clone(),
                row.served_by.clone().unwrap_or_default(),
                row.per_minute.to_string(),
                requests
                    .map(|requests| requests.to_string())
                    .unwrap_or_default(),
                row.connections_per_minute.to_string(),
                format_share(row.failed_share),
                time(row.p50_micros),
                time(row.p95_micros),
                time(row.p99_micros),
                format_bytes(row.sent_bytes_per_second),
                format_bytes(row.received_bytes_per_second),
            ]);
        }

        table.to_text()
    }
}
