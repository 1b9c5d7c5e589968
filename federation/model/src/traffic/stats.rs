//! The counters of a report. A call is a request, or a connection whose requests no proxy counted.

use super::{Figures, Latencies, Rates};

/// Traffic within an interval.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficStats {
    /// Attempted connections, including failed ones.
    pub connections: u32,
    /// Connections for which no target was reachable.
    pub failed_connections: u32,
    /// Requests, if a proxy parsed them. Gateways only see connections.
    pub requests: u32,
    /// See [`is_failed_request`](super::failure::is_failed_request).
    pub failed_requests: u32,
    /// In a sum with requests: the connections whose requests no proxy counted, and the failed ones
    /// of them. [`Self::add`] sets it.
    pub opaque_connections: [u32; 2],
    /// Attempts to reach this target cluster that failed, so that another one was tried.
    pub failed_attempts: u32,
    /// The part of `connections` that an east-west gateway opened to test a failing target.
    pub trials: u32,
    /// The part of `failed_connections` that are trials.
    pub failed_trials: u32,
    /// The sum of the times for which connections were open. Only east-west gateways measure it.
    pub open_ms: u64,
    /// DNS queries for the service after its import was removed.
    pub unresolved: u32,
    /// Bytes from the client.
    pub bytes_sent: u64,
    /// Bytes to the client.
    pub bytes_received: u64,
    /// Time until the response, per request; per connection if no proxy parsed requests.
    pub latencies: Latencies,
}

impl TrafficStats {
    /// Whether nothing happened.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether it contains calls, and not only attempts that were repeated elsewhere.
    pub fn has_calls(&self) -> bool {
        self.connections > 0
            || self.requests > 0
            || self.open_ms > 0
            || self.bytes_sent > 0
            || self.bytes_received > 0
    }

    /// Leaves only the traffic of clients. Trials decide about health, but are no traffic.
    pub fn remove_trials(&mut self) {
        let trials = std::mem::take(&mut self.trials);
        let failed = std::mem::take(&mut self.failed_trials);
        self.connections = self.connections.saturating_sub(trials);
        self.failed_connections = self.failed_connections.saturating_sub(failed);

        let [opaque, failed_opaque] = self.opaque_connections;
        self.opaque_connections = [
            opaque.saturating_sub(trials),
            failed_opaque.saturating_sub(failed),
        ];
    }

    /// Adds the calls of another interval or proxy.
    pub fn add(&mut self, other: &Self) {
        if self.requests > 0 || other.requests > 0 {
            let [all, failed] = self.opaque();
            let [more, more_failed] = other.opaque();
            self.opaque_connections =
                [all.saturating_add(more), failed.saturating_add(more_failed)];
        }

        self.connections = self.connections.saturating_add(other.connections);
        self.failed_connections = self
            .failed_connections
            .saturating_add(other.failed_connections);

        self.requests = self.requests.saturating_add(other.requests);
        self.failed_requests = self.failed_requests.saturating_add(other.failed_requests);
        self.failed_attempts = self.failed_attempts.saturating_add(other.failed_attempts);
        self.trials = self.trials.saturating_add(other.trials);
        self.failed_trials = self.failed_trials.saturating_add(other.failed_trials);
        self.open_ms = self.open_ms.saturating_add(other.open_ms);
        self.unresolved = self.unresolved.saturating_add(other.unresolved);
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
        self.failed_requests
            .saturating_add(connections)
            .max(self.failed_connections)
            .min(self.calls())
    }

    fn opaque(&self) -> [u32; 2] {
        if self.requests == 0 {
            [self.connections, self.failed_connections]
        } else {
            self.opaque_connections
        }
    }

    /// Rate, errors and latency, if these are the calls within an interval.
    pub fn figures(&self, interval_ms: u32) -> Figures {
        let mut rates = Rates::default();
        rates.add(self, interval_ms);
        rates.figures()
    }

    /// Failed calls in thousandths of all calls; `None` without calls.
    pub fn failed_share(&self) -> Option<u32> {
        if self.calls() > 0 {
            Some(self.figures(60_000).failed_share)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_counts_the_requests_of_envoys_and_the_connections_of_gateways() {
        let envoy = TrafficStats {
            connections: 2,
            requests: 85,
            failed_requests: 1,
            ..TrafficStats::default()
        };

        let gateway = TrafficStats {
            connections: 40,
            failed_connections: 2,
            ..TrafficStats::default()
        };

        for parts in [[&envoy, &gateway, &gateway], [&gateway, &gateway, &envoy]] {
            let mut sum = TrafficStats::default();
            parts.into_iter().for_each(|part| sum.add(part));
            assert_eq!((sum.calls(), sum.failed_calls()), (165, 5));
        }
    }
}
