//! Statistics of calls from one cluster to one service, as measured by the cluster's gateways and Envoys.

mod latencies;
mod rates;

pub use latencies::Latencies;
pub use rates::{Figures, Rates, whole_per_minute};

use crate::health::Cause;

/// Fewer failures do not make a service unhealthy if they are requests, nor down if other calls succeed.
const MIN_FAILURES: u32 = 5;
/// Percentage of failures from which calls count as down.
const DOWN_PERCENT: u32 = 50;
/// Percentage of failures from which calls count as degraded.
const DEGRADED_PERCENT: u32 = 5;

/// Calls within an interval.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CallStats {
    /// Attempted connections, including failed ones.
    pub connections: u32,
    /// Connections for which no target was reachable.
    pub failed_connections: u32,
    /// Requests, if a proxy parsed them. Gateways only see connections.
    pub requests: u32,
    /// Requests without a response, or with a status of 500 and above.
    pub failed_requests: u32,
    /// In a sum with requests: the connections whose requests no proxy counted, and the failed ones of them. [`Self::add`] sets it.
    pub opaque_connections: [u32; 2],
    /// Attempts to reach this target cluster that failed, so that another one was tried.
    pub failed_attempts: u32,
    /// Bytes from the client.
    pub bytes_sent: u64,
    /// Bytes to the client.
    pub bytes_received: u64,
    /// Time until the response, per request; per connection if no proxy parsed requests.
    pub latencies: Latencies,
}

impl CallStats {
    /// Whether nothing happened.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether it contains calls, and not only attempts that were repeated elsewhere.
    pub fn has_calls(&self) -> bool {
        self.connections > 0 || self.requests > 0 || self.bytes_sent > 0 || self.bytes_received > 0
    }

    /// Adds the calls of another interval or proxy.
    pub fn add(&mut self, other: &Self) {
        if self.requests > 0 || other.requests > 0 {
            let ([all, failed], [more, more_failed]) = (self.opaque(), other.opaque());
            self.opaque_connections = [all.saturating_add(more), failed.saturating_add(more_failed)];
        }
        self.connections = self.connections.saturating_add(other.connections);
        self.failed_connections = self.failed_connections.saturating_add(other.failed_connections);
        self.requests = self.requests.saturating_add(other.requests);
        self.failed_requests = self.failed_requests.saturating_add(other.failed_requests);
        self.failed_attempts = self.failed_attempts.saturating_add(other.failed_attempts);
        self.bytes_sent = self.bytes_sent.saturating_add(other.bytes_sent);
        self.bytes_received = self.bytes_received.saturating_add(other.bytes_received);
        self.latencies.add(&other.latencies);
    }

    /// Requests, and the connections whose requests no proxy counted.
    pub fn calls(&self) -> u32 {
        let [connections, _] = self.opaque();
        self.requests.saturating_add(connections)
    }

    /// The failed ones of [`Self::calls`].
    pub fn failed_calls(&self) -> u32 {
        let [_, connections] = self.opaque();
        self.failed_requests.saturating_add(connections).max(self.failed_connections).min(self.calls())
    }

    fn opaque(&self) -> [u32; 2] {
        if self.requests == 0 { [self.connections, self.failed_connections] } else { self.opaque_connections }
    }

    /// Rate, errors and latency, if these are the calls within an interval.
    pub fn figures(&self, interval_ms: u32) -> Figures {
        let mut rates = Rates::default();
        rates.add(self, interval_ms);
        rates.figures()
    }

    /// Failed calls in thousandths of all calls; `None` without calls.
    pub fn failed_share(&self) -> Option<u32> {
        (self.calls() > 0).then(|| self.figures(60_000).failed_share)
    }

    /// Whether the target cluster accepted no connection. Its failed requests are no reason: they reached it.
    pub fn is_refused(&self) -> bool {
        self.failed_attempts > 0 && self.connections == 0 && self.requests == 0
    }

    /// Which kind of failure makes these calls unhealthy, and whether most of them fail.
    pub fn failure(&self) -> Option<(Cause, bool)> {
        let judge = |cause, failed: u32, all: u32| {
            let percent = if all == 0 { 0 } else { share(failed, all) / 10 };
            let most = percent >= DOWN_PERCENT && (failed >= MIN_FAILURES || failed >= all);
            (percent >= DEGRADED_PERCENT).then_some((cause, most))
        };
        judge(Cause::ConnectionsFail, self.failed_connections, self.connections).or_else(|| {
            let failed = Some(self.failed_requests).filter(|failed| *failed >= MIN_FAILURES)?;
            judge(Cause::RequestsFail, failed, self.requests)
        })
    }
}

/// `part` in thousandths of `all`, which must not be zero.
fn share(part: u32, all: u32) -> u32 {
    u32::try_from(u64::from(part.min(all)) * 1_000 / u64::from(all)).unwrap_or(1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_counts_the_requests_of_envoys_and_the_connections_of_gateways() {
        let envoy = CallStats { connections: 2, requests: 85, failed_requests: 1, ..CallStats::default() };
        let gateway = CallStats { connections: 40, failed_connections: 2, ..CallStats::default() };
        for parts in [[&envoy, &gateway, &gateway], [&gateway, &gateway, &envoy]] {
            let mut sum = CallStats::default();
            parts.into_iter().for_each(|part| sum.add(part));
            assert_eq!((sum.calls(), sum.failed_calls()), (165, 5));
        }
    }

    #[test]
    fn single_failed_request_is_no_problem_and_failed_connection_is() {
        let connections = |failed_connections, connections| CallStats {
            connections,
            failed_connections,
            ..CallStats::default()
        };
        let requests =
            |failed_requests, requests| CallStats { requests, failed_requests, ..connections(0, 1) };
        for (stats, expected, failed_share) in [
            (CallStats::default(), None, None),
            (CallStats { failed_attempts: 1, ..connections(0, 1) }, None, Some(0)),
            // The client may have given up, or the next target may answer just now.
            (CallStats { failed_attempts: 1, ..connections(0, 0) }, None, None),
            (connections(0, 9), None, Some(0)),
            (connections(1, 1), Some((Cause::ConnectionsFail, true)), Some(1_000)),
            // The first attempt of a client, and its successful retry.
            (connections(1, 2), Some((Cause::ConnectionsFail, false)), Some(500)),
            (connections(5, 9), Some((Cause::ConnectionsFail, true)), Some(555)),
            (connections(1, 10), Some((Cause::ConnectionsFail, false)), Some(100)),
            (connections(1, 100), None, Some(10)),
            (requests(1, 1), None, Some(1_000)),
            (requests(5, 9), Some((Cause::RequestsFail, true)), Some(555)),
            (requests(5, 100), Some((Cause::RequestsFail, false)), Some(50)),
        ] {
            assert_eq!((stats.failure(), stats.failed_share()), (expected, failed_share), "{stats:?}");
        }
    }
}
