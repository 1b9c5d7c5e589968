//! Reads the traffic to imported services from the statistics of Envoy's clusters.

use std::collections::BTreeMap;

use agent_data_plane::ServicePortId;
use agent_envoy_api::io::prometheus::client::{Metric, MetricFamily, Summary};
use agent_ir::Clusterset;
use federation_model::ClusterId;
use federation_model::traffic::{ImportKey, TrafficStats};

use super::values::{latencies, to_u32, to_u64};
use crate::open_connections::calls::parse_stat_name;

/// Whether the cluster imports the service, and the target exists. Any pod can send statistics, and
/// invented names would displace others.
pub(crate) fn is_known(config: &Clusterset, (service, target): &ImportKey) -> bool {
    let imported = config
        .imports
        .group(|port| port.service.cmp(service))
        .next()
        .is_some();

    imported
        && target.as_ref().is_none_or(|target| {
            config
                .trust
                .cluster_domains
                .values()
                .any(|cluster| cluster == target)
        })
}

/// The requests to one service, in total or to one cluster.
#[derive(Debug, Default)]
struct Requests {
    completed: u32,
    failed: u32,
    time: Option<Summary>,
}

#[derive(Debug, Default)]
struct ServiceStats {
    connections: TrafficStats,
    /// Those of them that are for requests.
    http_connections: u32,
    all: Requests,
    by_cluster: BTreeMap<ClusterId, Requests>,
}

/// The traffic in one flush of an Envoy's statistics.
pub(super) fn read(metrics: &[MetricFamily]) -> BTreeMap<ImportKey, TrafficStats> {
    let mut traffic = BTreeMap::<_, TrafficStats>::new();
    for (ServicePortId { service, .. }, port) in by_service_port(metrics) {
        let served: u64 = port
            .by_cluster
            .values()
            .map(|requests| u64::from(requests.completed))
            .sum();

        for (cluster, requests) in &port.by_cluster {
            // Envoy has no connections and bytes by zone, so they are divided in proportion to the
            // requests.
            let mut stats = part(&port.connections, requests.completed.into(), served);
            requests.add_to(&mut stats);
            traffic
                .entry((service.clone(), Some(cluster.clone())))
                .or_default()
                .add(&stats);
        }

        let rest = unserved_traffic(port, served);
        traffic.entry((service, None)).or_default().add(&rest);
    }

    traffic.retain(|_, stats| !stats.is_empty());
    traffic
}

fn by_service_port(metrics: &[MetricFamily]) -> BTreeMap<ServicePortId, ServiceStats> {
    let mut services: BTreeMap<ServicePortId, ServiceStats> = BTreeMap::new();
    for family in metrics {
        let Some((service, stat)) = family
            .name
            .as_deref()
            .and_then(|name| parse_name(str::from_utf8(name).ok()?))
        else {
            continue;
        };

        for metric in &family.metric {
            record(services.entry(service.clone()).or_default(), stat, metric);
        }
    }

    services
}

/// The traffic that belongs to no cluster. `served` is the number of requests that reached one.
fn unserved_traffic(port: ServiceStats, served: u64) -> TrafficStats {
    let ServiceStats {
        connections,
        http_connections,
        all,
        by_cluster,
    } = port;

    let failed = connections.failed_connections;
    let mut rest = if served == 0 {
        // Their requests count when they complete.
        TrafficStats {
            connections: connections.connections.saturating_sub(http_connections),
            ..connections
        }
    } else {
        TrafficStats {
            connections: failed,
            failed_connections: failed,
            ..TrafficStats::default()
        }
    };

    let of_clusters = |count: fn(&Requests) -> u32| {
        by_cluster
            .values()
            .map(count)
            .fold(0_u32, u32::saturating_add)
    };

    // Requests that reached no cluster. The latencies of the others are part of the sum.
    let unserved = Requests {
        completed: all
            .completed
            .saturating_sub(of_clusters(|requests| requests.completed)),
        failed: all
            .failed
            .saturating_sub(of_clusters(|requests| requests.failed)),
        time: if by_cluster.is_empty() {
            all.time
        } else {
            None
        },
    };

    unserved.add_to(&mut rest);
    rest
}

/// The part `requests` of `all` requests of the successful connections and their bytes.
fn part(connections: &TrafficStats, requests: u64, all: u64) -> TrafficStats {
    let part = |value: u64| value.saturating_mul(requests).checked_div(all).unwrap_or(0);
    let successful = connections
        .connections
        .saturating_sub(connections.failed_connections);

    TrafficStats {
        connections: u32::try_from(part(successful.into())).unwrap_or(u32::MAX),
        bytes_sent: part(connections.bytes_sent),
        bytes_received: part(connections.bytes_received),
        ..TrafficStats::default()
    }
}

/// Splits `cluster.<name of an import>.<statistic>`.
pub(super) fn parse_name(name: &str) -> Option<(ServicePortId, &str)> {
    let (cluster, stat) = name.strip_prefix("cluster.")?.split_once('.')?;
    let (port, _) = parse_stat_name(cluster)?;
    Some((port, stat))
}

fn record(stats: &mut ServiceStats, stat: &str, metric: &Metric) {
    let value = metric
        .counter
        .as_ref()
        .and_then(|counter| counter.value)
        .unwrap_or_default();

    let count = to_u32(value);
    let bytes = to_u64(value);
    let connections = &mut stats.connections;

    match stat {
        "upstream_cx_total" => {
            connections.connections = connections.connections.saturating_add(count)
        }
        "upstream_cx_connect_attempts_exceeded" | "upstream_cx_none_healthy" => {
            connections.connections = connections.connections.saturating_add(count);
            connections.failed_connections = connections.failed_connections.saturating_add(count);
        }
        "upstream_cx_http1_total" | "upstream_cx_http2_total" => {
            stats.http_connections = stats.http_connections.saturating_add(count)
        }
        "upstream_cx_tx_bytes_total" => {
            connections.bytes_sent = connections.bytes_sent.saturating_add(bytes);
        }
        "upstream_cx_rx_bytes_total" => {
            connections.bytes_received = connections.bytes_received.saturating_add(bytes);
        }
        // The zones of targets are their clusters.
        _ => match stat.strip_prefix("zone.") {
            None => stats.all.record(stat, count, metric),
            Some(zones) => {
                let target = zones
                    .split_once('.')
                    .and_then(|(_from, rest)| rest.split_once('.'));

                let Some((to, stat)) = target else { return };
                if let Ok(cluster) = to.parse() {
                    stats
                        .by_cluster
                        .entry(cluster)
                        .or_default()
                        .record(stat, count, metric);
                }
            }
        },
    }
}

impl Requests {
    fn record(&mut self, stat: &str, count: u32, metric: &Metric) {
        match stat {
            "upstream_rq_completed" => self.completed = count,
            "upstream_rq_5xx" => self.failed = count,
            "upstream_rq_time" => self.time.clone_from(&metric.summary),
            _ => {}
        }
    }

    fn add_to(&self, stats: &mut TrafficStats) {
        stats.requests = self.completed;
        stats.failed_requests = self.failed;
        if let Some(time) = &self.time {
            stats.latencies = latencies(time, self.completed);
        }
    }
}

#[cfg(test)]
mod tests {
    use agent_envoy_api::io::prometheus::client::{Counter, Quantile};
    use federation_model::testing;

    use super::*;

    fn counter(name: &str, value: f64) -> MetricFamily {
        let counter = Some(Counter { value: Some(value) });
        MetricFamily {
            name: Some(name.into()),
            metric: vec![Metric {
                counter,
                ..Metric::default()
            }],
        }
    }

    fn summary(name: &str, quantiles: &[(f64, f64)]) -> MetricFamily {
        let quantile = |(quantile, value): &(f64, f64)| Quantile {
            quantile: Some(*quantile),
            value: Some(*value),
        };

        let summary = Summary {
            quantile: quantiles.iter().map(quantile).collect(),
            ..Summary::default()
        };
        let metric = Metric {
            summary: Some(summary),
            ..Metric::default()
        };

        MetricFamily {
            name: Some(name.into()),
            metric: vec![metric],
        }
    }

    #[test]
    fn requests_are_attributed_to_the_cluster_that_served_them() {
        let traffic = read(&[
            counter("cluster.demo/echo_80.upstream_cx_total", 2.0),
            counter("cluster.demo/echo_80.upstream_cx_tx_bytes_total", 5e9),
            counter("cluster.demo/echo_80.upstream_rq_completed", 10.0),
            counter("cluster.demo/echo_80.upstream_rq_5xx", 1.0),
            counter(
                "cluster.demo/echo_80.zone.east.west.upstream_rq_completed",
                9.0,
            ),
            summary(
                "cluster.demo/echo_80.zone.east.west.upstream_rq_time",
                &[(0.0, 1.0), (0.5, 5.0), (0.99, 80.0), (1.0, 90.0)],
            ),
            counter("cluster.isthmus_agent.upstream_cx_total", 1.0),
            counter("cluster.inbound/demo/echo_80.upstream_cx_total", 1.0),
            counter("cluster.demo/echo_81.upstream_rq_completed", 0.0),
            counter(
                "cluster.demo/echo_81.zone.east.west.upstream_rq_completed",
                0.0,
            ),
            counter("cluster.demo/idle_80.upstream_cx_total", 0.0),
            counter("cluster.demo/slow_80.upstream_cx_total", 1.0),
            counter("cluster.demo/slow_80.upstream_cx_http1_total", 1.0),
            counter("http.admin.rq_total", 1.0),
        ]);

        let keys: Vec<String> = traffic
            .keys()
            .map(|(service, target)| {
                format!(
                    "{service} {}",
                    target.as_ref().map_or("", ClusterId::as_str)
                )
            })
            .collect();

        assert_eq!(keys, ["demo/echo ", "demo/echo west"]);

        let [rest, west] = [None, Some(testing::parse("west"))]
            .map(|to| &traffic[&(testing::parse("demo/echo"), to)]);
        assert_eq!(
            (west.connections, west.bytes_sent, west.requests),
            (2, 5_000_000_000, 9)
        );

        assert_eq!(
            (rest.connections, rest.requests, rest.failed_requests),
            (0, 1, 1)
        );
        assert!(
            west.latencies.percentile(50).unwrap().abs_diff(5_000) < 400,
            "{west:?}"
        );
    }

    #[test]
    fn invalid_numbers_are_ignored() {
        let time = summary(
            "cluster.demo/echo_80.upstream_rq_time",
            &[(f64::NAN, f64::NAN), (1.0, f64::INFINITY)],
        );
        let traffic = read(&[
            counter("cluster.demo/echo_80.upstream_rq_completed", f64::NAN),
            time,
        ]);
        assert!(traffic.is_empty());
    }
}
