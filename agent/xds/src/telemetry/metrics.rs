//! Istio's standard metrics, from Envoy's stats logger.
//!
//! Each tag costs time for each request. So a series has one tag with all that varies, and
//! `labels.lua` expands it at a scrape.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_envoy_api::envoy::config::accesslog::v3::access_log_filter::FilterSpecifier;
use agent_envoy_api::envoy::config::accesslog::v3::comparison_filter::Op;
use agent_envoy_api::envoy::config::accesslog::v3::{
    AccessLog, AccessLogFilter, ComparisonFilter, DurationFilter,
};
use agent_envoy_api::envoy::config::core::v3::RuntimeUInt32;
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType::{
    self, DownstreamEnd, TcpConnectionEnd, TcpPeriodic, TcpUpstreamConnected,
};
use agent_envoy_api::envoy::extensions::access_loggers::stats::v3::Config;
use agent_envoy_api::envoy::extensions::access_loggers::stats::v3::config::{
    Counter, Gauge, Histogram, Stat, Tag, gauge,
};
use agent_envoy_api::envoy::r#type::v3::Scope;
use agent_policy::telemetry::{Metric, TagOverrides};

use super::BLOCKED;
use super::filters::{PRINCIPAL, SERVICE, SUBJECT};
use crate::common::access_log::{at, both, logger, only};

/// Maximum number of label sets of each metric. Envoy counts further events in
/// `server.stats_overflow`.
const MAX_SERIES: u32 = 1_000;
/// Longest value of a custom label, in bytes.
const MAX_VALUE: usize = 128;
/// A value of 0. Envoy accepts only command operators.
const ZERO: &str = "%CEL(0)%";

type Enabled = BTreeMap<Metric, TagOverrides>;

/// Where a filter chain sends its traffic.
#[derive(Debug, Clone, Copy)]
pub(super) enum Destination {
    Upstream,
    Blocked,
    Application,
}

/// What a key says about the result.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Response,
    Connection,
    /// The key is the same while a connection is open, and after its end.
    None,
}

/// The logger for requests, unless all their metrics are disabled.
pub(super) fn http(enabled: &Enabled, to: Destination) -> Option<AccessLog> {
    let stat = |metric, name| stat(enabled, metric, name, to, Outcome::Response);

    let histograms = [
        (
            Metric::RequestDuration,
            "request_duration_milliseconds",
            "%DURATION%",
        ),
        (
            Metric::RequestSize,
            "request_bytes",
            "%DOWNSTREAM_WIRE_BYTES_RECEIVED%",
        ),
        (
            Metric::ResponseSize,
            "response_bytes",
            "%DOWNSTREAM_WIRE_BYTES_SENT%",
        ),
    ];

    let histograms = histograms.into_iter().filter_map(|(metric, name, value)| {
        Some(Histogram {
            stat: Some(stat(metric, name)?),
            value_format: value.to_owned(),
        })
    });

    let config = Config {
        stats_scope: Some(scope("http", 1)),
        counters: stat(Metric::RequestCount, "requests_total")
            .map(one)
            .into_iter()
            .collect(),
        histograms: histograms.collect(),
        gauges: Vec::new(),
    };

    non_empty(at(&[DownstreamEnd]), &config)
}

/// The loggers for connections. Every `interval`, Envoy logs the total of an open connection, not a
/// difference. So its bytes are in a gauge until it ends, and `labels.lua` adds the gauges to the
/// counter.
pub(super) fn tcp(
    enabled: &Enabled,
    to: Destination,
    interval: Duration,
) -> impl Iterator<Item = AccessLog> {
    let connections = |metric, name| stat(enabled, metric, name, to, Outcome::Connection).map(one);

    let bytes = || {
        let both = [
            (Metric::TcpSentBytes, "tcp_sent_bytes_total", "%BYTES_SENT%"),
            (
                Metric::TcpReceivedBytes,
                "tcp_received_bytes_total",
                "%BYTES_RECEIVED%",
            ),
        ];

        both.into_iter().filter_map(|(metric, name, value)| {
            Some((stat(enabled, metric, name, to, Outcome::None)?, value))
        })
    };

    let opened = connections(Metric::TcpOpenedConnections, "tcp_connections_opened_total");
    let closed = connections(Metric::TcpClosedConnections, "tcp_connections_closed_total");

    [
        tcp_log(
            at(&[TcpUpstreamConnected]),
            opened.into_iter().collect(),
            Vec::new(),
        ),
        // Adding 0 keeps the counter from expiring.
        tcp_log(
            at(&[TcpPeriodic]),
            bytes()
                .map(|(stat, _)| add_to_counter(stat, ZERO))
                .collect(),
            bytes()
                .map(|(stat, value)| set_connection_gauge(stat, value, TcpPeriodic))
                .collect(),
        ),
        tcp_log(
            at(&[TcpConnectionEnd]),
            bytes()
                .map(|(stat, value)| add_to_counter(stat, value))
                .chain(closed)
                .collect(),
            Vec::new(),
        ),
        // Shorter connections have no gauges. Timers can fire a little early.
        tcp_log(
            both(at(&[TcpConnectionEnd]), lasted(interval * 9 / 10)),
            Vec::new(),
            bytes()
                .map(|(stat, _)| set_connection_gauge(stat, ZERO, TcpConnectionEnd))
                .collect(),
        ),
    ]
    .into_iter()
    .flatten()
}

fn add_to_counter(stat: Stat, value: &str) -> Counter {
    Counter {
        stat: Some(stat),
        value_format: value.to_owned(),
        value_fixed: None,
    }
}

/// Each open connection has a series of its own.
fn set_connection_gauge(mut stat: Stat, value: &str, log_type: AccessLogType) -> Gauge {
    stat.name += "_open";
    stat.tags.push(Tag {
        name: "_connection".to_owned(),
        value_format: "%CONNECTION_ID%".to_owned(),
    });

    Gauge {
        stat: Some(stat),
        value_format: value.to_owned(),
        set: Some(gauge::Set {
            log_type: log_type.into(),
        }),
    }
}

fn tcp_log(
    filter: AccessLogFilter,
    counters: Vec<Counter>,
    gauges: Vec<Gauge>,
) -> Option<AccessLog> {
    non_empty(
        filter,
        &Config {
            stats_scope: Some(scope("tcp", 4)),
            counters,
            gauges,
            histograms: Vec::new(),
        },
    )
}

/// `None` if the metric is disabled.
fn stat(
    enabled: &Enabled,
    metric: Metric,
    name: &str,
    to: Destination,
    outcome: Outcome,
) -> Option<Stat> {
    let overrides = enabled.get(&metric)?;
    let custom = overrides.iter().filter_map(|(name, expression)| {
        Some(Tag {
            name: name.clone(),
            value_format: format!("%CEL({}):{MAX_VALUE}%", printable(expression.as_ref()?)),
        })
    });

    let key = Tag {
        name: "_key".to_owned(),
        value_format: key(overrides, to, outcome),
    };

    Some(Stat {
        name: name.to_owned(),
        tags: [key].into_iter().chain(custom).collect(),
    })
}

/// A command operator has one line, and prints any type. Envoy's CEL lacks `string()`, which
/// Istio's examples put around a number.
fn printable(expression: &str) -> String {
    let inner = expression
        .strip_prefix("string(")
        .and_then(|rest| rest.strip_suffix(')'));
    inner
        .filter(|inner| !inner.contains(['(', ')']))
        .unwrap_or(expression)
        .replace(['\r', '\n'], " ")
}

/// The format that `labels.lua` and `envoy_stats/standard.rs` parse: reporter, overridden labels,
/// flags, status, gRPC status, service, and the peer's identity and subject. It has nothing that a
/// client without a valid certificate can choose.
fn key(overrides: &TagOverrides, to: Destination, outcome: Outcome) -> String {
    let overridden: String = overrides.keys().flat_map(|name| [name, ","]).collect();
    let unless_overridden = |label, value| {
        if overrides.contains_key(label) {
            ""
        } else {
            value
        }
    };

    let flags = unless_overridden(
        "response_flags",
        if outcome == Outcome::None {
            "-"
        } else {
            "%RESPONSE_FLAGS%"
        },
    );

    let (status, grpc) = match outcome {
        Outcome::Response => (
            unless_overridden("response_code", "%RESPONSE_CODE%"),
            "%GRPC_STATUS_NUMBER%",
        ),
        Outcome::Connection | Outcome::None => ("", ""),
    };

    let (reporter, peer) = match to {
        Destination::Upstream => {
            let service = concat!(
                r#"%COALESCE({"operators":[{"command":"CLUSTER_METADATA","param":"isthmus:service"},"#,
                r#"{"command":"METADATA","param":"VIRTUAL_HOST:isthmus:service"}]})%"#,
            );
            let subject = r#"%COALESCE({"operators":["UPSTREAM_PEER_SUBJECT",{"command":"UPSTREAM_METADATA","param":"isthmus:peer"}]})%"#;
            ('s', format!("{service};%UPSTREAM_PEER_URI_SAN%;{subject}"))
        }
        Destination::Blocked => ('s', format!("{BLOCKED};;")),
        Destination::Application => (
            'd',
            [SERVICE, PRINCIPAL, SUBJECT]
                .map(|key| format!("%FILTER_STATE({key}:PLAIN)%"))
                .join(";"),
        ),
    };

    format!("{reporter};{overridden};{flags};{status};{grpc};{peer}$")
}

fn one(stat: Stat) -> Counter {
    Counter {
        stat: Some(stat),
        value_fixed: Some(1),
        ..Counter::default()
    }
}

/// All filter chains share the series and their limits.
fn scope(name: &str, counters: u32) -> Scope {
    Scope {
        prefix: "istio".to_owned(),
        sharing_name: format!("istio_{name}"),
        enable_eviction: true,
        max_counters: Some(counters * MAX_SERIES),
        max_histograms: Some(3 * MAX_SERIES),
        max_gauges: Some(2 * MAX_SERIES),
    }
}

fn non_empty(filter: AccessLogFilter, config: &Config) -> Option<AccessLog> {
    let is_empty =
        config.counters.is_empty() && config.histograms.is_empty() && config.gauges.is_empty();
    if is_empty {
        return None;
    }

    Some(logger("metrics", filter, config))
}

fn lasted(at_least: Duration) -> AccessLogFilter {
    let value = RuntimeUInt32 {
        default_value: at_least.as_millis().try_into().unwrap_or(u32::MAX),
    };
    let comparison = ComparisonFilter {
        op: Op::Ge.into(),
        value: Some(value),
    };

    only(FilterSpecifier::DurationFilter(DurationFilter {
        comparison: Some(comparison),
    }))
}
