//! Reads the calls that the clients of an Envoy have started. Completed requests would hide an
//! overload, because they cannot exceed the capacity.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use agent_envoy_api::io::prometheus::client::MetricFamily;
use federation_model::ServiceId;
use tokio::time::Instant;

use super::imports::parse_name;
use super::values::to_u32;

/// The attempts of requests and TCP connections that got an upstream connection, or that ended
/// without trying one.
const ATTEMPTS: [&str; 5] = [
    "upstream_rq_total",
    "upstream_rq_pending_overflow",
    "upstream_rq_active_overflow",
    "upstream_rq_cancelled",
    "upstream_cx_none_healthy",
];
/// The attempts whose upstream connection failed.
const CONNECT_FAILURES: &str = "upstream_rq_pending_failure_eject";
/// The retries of requests. Envoy does not count those of TCP connections.
const RETRIES: &str = "upstream_rq_retry";
/// The `stats_flush_interval` of sidecars, and Envoy's default.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);
/// Messages that arrive closer together were delayed on their way.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Number of times between messages from which the median is taken.
const MAX_GAPS: usize = 15;

/// The calls to each imported service in one flush.
pub(super) fn read(metrics: &[MetricFamily]) -> BTreeMap<ServiceId, u32> {
    let mut counters: BTreeMap<ServiceId, BTreeMap<&str, u32>> = BTreeMap::new();
    let is_read = |(_, stat): (&str, &str)| {
        [RETRIES, CONNECT_FAILURES].contains(&stat) || ATTEMPTS.contains(&stat)
    };

    for family in metrics {
        let name = family
            .name
            .as_deref()
            .and_then(|name| str::from_utf8(name).ok());
        let name = name.filter(|name| name.rsplit_once('.').is_some_and(is_read));
        let Some((port, stat)) = name.and_then(parse_name) else {
            continue;
        };

        let sum = counters
            .entry(port.service)
            .or_default()
            .entry(stat)
            .or_default();

        let values = family
            .metric
            .iter()
            .filter_map(|metric| metric.counter.as_ref()?.value);
        *sum = values.map(to_u32).fold(*sum, u32::saturating_add);
    }

    counters
        .into_iter()
        .map(|(id, all)| (id, calls(|name| all.get(name).copied().unwrap_or(0))))
        .collect()
}

/// The calls without their retries, from the counters of an Envoy cluster. A call for which all
/// connections fail does not count.
pub fn calls(counter: impl Fn(&str) -> u32) -> u32 {
    let repeated = counter(RETRIES).saturating_sub(counter(CONNECT_FAILURES));
    ATTEMPTS
        .into_iter()
        .map(counter)
        .fold(0, u32::saturating_add)
        .saturating_sub(repeated)
}

/// Learns the `stats_flush_interval` of an Envoy from the median time between the last messages of
/// its stream.
///
/// With a mean, one stall of the Envoy would lower the rates of all its later reports.
#[derive(Debug, Default)]
pub(super) struct FlushInterval {
    has_started: bool,
    /// The arrival of the last message, except for the first one, which has waited for the
    /// connection and the token review.
    last_at: Option<Instant>,
    /// The newest one first.
    gaps: VecDeque<Duration>,
}

impl FlushInterval {
    /// Counts a message, and returns the interval.
    pub(super) fn observe(&mut self, now: Instant) -> Duration {
        if std::mem::replace(&mut self.has_started, true)
            && let Some(last_at) = self.last_at.replace(now)
            && now.duration_since(last_at) >= MIN_INTERVAL
        {
            self.gaps.push_front(now.duration_since(last_at));
            self.gaps.truncate(MAX_GAPS);
        }

        let mut sorted: Vec<Duration> = self.gaps.iter().copied().collect();
        sorted.sort_unstable();

        let median = sorted.get(sorted.len().saturating_sub(1) / 2);
        median
            .copied()
            .unwrap_or(DEFAULT_INTERVAL)
            .min(MAX_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use agent_envoy_api::io::prometheus::client::{Counter, Metric};
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn started_calls_count_once_on_all_ports_of_an_import() {
        let counters = [
            ("cluster.demo/echo_80.upstream_rq_total", 150.0),
            ("cluster.demo/echo_80.upstream_rq_completed", 100.0),
            (
                "cluster.demo/echo_80.upstream_rq_pending_failure_eject",
                3.0,
            ),
            ("cluster.demo/echo_80.upstream_rq_retry", 13.0),
            ("cluster.demo/echo_81.upstream_rq_total", 2.0),
            ("cluster.local/demo/echo_80.upstream_rq_total", 7.0),
            ("cluster.inbound/demo/echo_80.upstream_rq_total", 7.0),
        ];

        let metrics = counters.map(|(name, value)| {
            let metric = Metric {
                counter: Some(Counter { value: Some(value) }),
                ..Metric::default()
            };
            MetricFamily {
                name: Some(name.into()),
                metric: vec![metric],
            }
        });

        assert_eq!(read(&metrics), [(parse("demo/echo"), 142)].into());
    }

    #[test]
    fn flush_interval_ignores_stalls_and_bunched_messages() {
        for (arrivals, expected) in [
            ([1, 2, 4, 6, 11, 11, 12], [5, 5, 2, 2, 2, 2, 2]),
            ([1, 2, 4, 6, 36, 38, 40], [5, 5, 2, 2, 2, 2, 2]),
            ([1, 2, 4, 12, 12, 12, 12], [5, 5, 2, 2, 2, 2, 2]),
            ([0, 10, 20, 30, 40, 50, 60], [5, 5, 10, 10, 10, 10, 10]),
        ] {
            let mut flushes = FlushInterval::default();
            let start = Instant::now();
            let intervals =
                arrivals.map(|at| flushes.observe(start + Duration::from_secs(at)).as_secs());
            assert_eq!(intervals, expected, "{arrivals:?}");
        }
    }
}
