//! Rates of calls. Unlike counts, they can be added for clusters whose reports cover different
//! times.

use serde::Serialize;

use super::{Latencies, TrafficStats};

/// A sum of calls per minute.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Rates {
    calls: f64,
    requests: f64,
    open_connections: f64,
    failed: f64,
    bytes: f64,
    latencies: Latencies,
}

/// What the dashboard and the CLI show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Figures {
    /// Requests per minute, and connections whose requests no proxy counted.
    pub per_minute: f64,
    /// The requests among them.
    pub requests_per_minute: f64,
    /// The average number of open connections at the east-west gateways.
    pub open_connections: f64,
    /// The failed ones in thousandths. It is 0 only without failures.
    pub failed_share: u32,
    /// The 50th, 95th and 99th percentile in microseconds, if measured.
    pub latency_micros: Option<[u32; 3]>,
    /// In both directions.
    pub bytes_per_second: u64,
}

impl Rates {
    /// Adds the calls within an interval.
    pub fn add(&mut self, stats: &TrafficStats, interval_ms: u32) {
        let minutes = f64::from(interval_ms.max(1)) / 60_000.0;
        self.calls += f64::from(stats.calls()) / minutes;
        self.requests += f64::from(stats.requests) / minutes;
        self.open_connections += stats.open_ms as f64 / f64::from(interval_ms.max(1));
        self.failed += f64::from(stats.failed_calls()) / minutes;
        self.bytes += stats.bytes_sent.saturating_add(stats.bytes_received) as f64 / minutes;
        self.latencies.add(&stats.latencies);
    }

    /// Rounds the sums.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "`as` saturates, and turns NaN into 0"
    )]
    pub fn figures(&self) -> Figures {
        Figures {
            per_minute: (self.calls * 10_000.0).round() / 10_000.0,
            requests_per_minute: (self.requests * 10_000.0).round() / 10_000.0,
            open_connections: (self.open_connections * 100.0).round() / 100.0,
            // The error of a sum must not round an exact share down.
            failed_share: ((self.failed / self.calls * 1_000.0 + 1e-9) as u32)
                .max((self.failed > 0.0).into()),
            latency_micros: self.latencies.percentiles(),
            bytes_per_second: (self.bytes / 60.0).ceil() as u64,
        }
    }
}

impl Figures {
    /// The rate as a whole number, which is 0 only without calls.
    #[expect(clippy::cast_possible_truncation, reason = "`as` saturates")]
    pub fn whole_per_minute(&self) -> u64 {
        (self.per_minute.round() as u64).max((self.per_minute > 0.0).into())
    }
}

/// The rate of any count within an interval, rounded as by [`Figures::whole_per_minute`].
pub fn whole_per_minute(count: u32, interval_ms: u32) -> u64 {
    TrafficStats {
        requests: count,
        ..TrafficStats::default()
    }
    .figures(interval_ms)
    .whole_per_minute()
}
