//! Statistics of connections for the agent, between two reports.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_model::traffic::{Latencies, TrafficKey, TrafficReport, TrafficStats};
use federation_model::{ClusterId, ServiceId};
use tokio::time::Instant;

use crate::copy::Direction;

/// Interval of the reports to the agent, while there is traffic.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Further keys are not counted. The keys stay while no agent takes the reports.
pub const MAX_KEYS: usize = 20_000;

/// The counters of a proxy. `K` can tell more clients apart than a report does.
#[derive(Debug)]
pub struct TrafficRecorder<K = TrafficKey>(Mutex<BTreeMap<K, Arc<Counters>>>);

impl<K> Default for TrafficRecorder<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[derive(Debug, Default)]
struct Counters {
    connections: AtomicU32,
    failed_connections: AtomicU32,
    failed_attempts: AtomicU32,
    trials: AtomicU32,
    failed_trials: AtomicU32,
    bytes_sent: AtomicU64,
    bytes_received: AtomicU64,
    latencies: Mutex<Latencies>,
}

/// A connection whose traffic is counted.
#[derive(Debug)]
pub struct RecordedConnection {
    counters: Arc<Counters>,
    accepted_at: Instant,
    /// When the client sent its first data, in microseconds since `accepted_at`, plus one. Zero
    /// before that.
    sent_at: AtomicU64,
    answered: AtomicBool,
    expects_response: bool,
}

impl<K: Ord + From<TrafficKey>> TrafficRecorder<K> {
    fn counters(&self, key: K) -> Arc<Counters> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MAX_KEYS && !all.contains_key(&key) {
            return Arc::default();
        }
        Arc::clone(all.entry(key).or_default())
    }

    /// Records a connection that reached no endpoint.
    pub fn failed(&self, key: K) {
        let counters = self.counters(key);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.failed_connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the endpoints in `cluster` did not accept a connection, so that another target
    /// is tried.
    pub fn attempt_failed(&self, service: &ServiceId, cluster: &ClusterId) {
        self.import_counters(service, Some(cluster))
            .failed_attempts
            .fetch_add(1, Ordering::Relaxed);
    }

    /// Records a connection that the proxy itself opened to test a failing target in `cluster`.
    pub fn trial(&self, service: &ServiceId, cluster: &ClusterId, has_succeeded: bool) {
        let served_by = if has_succeeded { Some(cluster) } else { None };
        let counters = self.import_counters(service, served_by);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.trials.fetch_add(1, Ordering::Relaxed);

        if !has_succeeded {
            counters.failed_connections.fetch_add(1, Ordering::Relaxed);
            counters.failed_trials.fetch_add(1, Ordering::Relaxed);
            self.attempt_failed(service, cluster);
        }
    }

    fn import_counters(&self, service: &ServiceId, cluster: Option<&ClusterId>) -> Arc<Counters> {
        let key = TrafficKey {
            import: Some((service.clone(), cluster.cloned())),
            edge: None,
        };
        self.counters(key.into())
    }

    /// Records a connection over which `sent` bytes of the client were already sent.
    pub fn connected(&self, key: K, accepted_at: Instant, sent: usize) -> RecordedConnection {
        let counters = self.counters(key);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters
            .bytes_sent
            .fetch_add(sent as u64, Ordering::Relaxed);

        RecordedConnection {
            counters,
            accepted_at,
            sent_at: AtomicU64::new(u64::from(sent > 0)),
            answered: AtomicBool::new(false),
            expects_response: false,
        }
    }

    /// Removes the statistics since the last time. `visit` also gets the number of open
    /// connections.
    pub fn take_each(&self, mut visit: impl FnMut(&K, TrafficStats, usize)) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|key, counters| {
            let open = Arc::strong_count(counters) - 1;
            let stats = counters.take();

            // Open connections continue to use their counters.
            let is_used = open > 0 || !stats.is_empty();
            if is_used {
                visit(key, stats, open);
            }
            is_used
        });
    }
}

impl TrafficRecorder {
    /// Removes and returns the statistics since the last time.
    pub fn take(&self) -> TrafficReport {
        let mut report = TrafficReport::default();
        self.take_each(|key, stats, _open| {
            if !stats.is_empty() {
                report.record(key, &stats);
            }
        });
        report
    }
}

impl Counters {
    fn take(&self) -> TrafficStats {
        let latencies = &mut *self
            .latencies
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        TrafficStats {
            connections: self.connections.swap(0, Ordering::Relaxed),
            failed_connections: self.failed_connections.swap(0, Ordering::Relaxed),
            failed_attempts: self.failed_attempts.swap(0, Ordering::Relaxed),
            trials: self.trials.swap(0, Ordering::Relaxed),
            failed_trials: self.failed_trials.swap(0, Ordering::Relaxed),
            bytes_sent: self.bytes_sent.swap(0, Ordering::Relaxed),
            bytes_received: self.bytes_received.swap(0, Ordering::Relaxed),
            latencies: std::mem::take(latencies),
            ..TrafficStats::default()
        }
    }
}

impl RecordedConnection {
    /// For a protocol in which the server responds to the first data. If the connection ends
    /// without a response, the time for which the client has waited is its latency. Otherwise, a
    /// server that hangs would keep the latency of its last responses.
    pub const fn expect_response(&mut self) {
        self.expects_response = true;
    }

    /// Records transferred bytes. The first response determines the latency of the connection.
    pub fn moved(&self, direction: Direction, bytes: usize) {
        match direction {
            Direction::ToServer => {
                self.counters
                    .bytes_sent
                    .fetch_add(bytes as u64, Ordering::Relaxed);
                if self.sent_at.load(Ordering::Relaxed) == 0 {
                    self.sent_at
                        .store(self.age_micros().saturating_add(1), Ordering::Relaxed);
                }
            }
            Direction::ToClient => {
                self.counters
                    .bytes_received
                    .fetch_add(bytes as u64, Ordering::Relaxed);
                self.record_latency_once();
            }
        }
    }

    fn record_latency_once(&self) {
        if self.answered.load(Ordering::Relaxed) || self.answered.swap(true, Ordering::Relaxed) {
            return;
        }

        let sent_at = self.sent_at.load(Ordering::Relaxed).saturating_sub(1);
        let latency = u32::try_from(self.age_micros().saturating_sub(sent_at)).unwrap_or(u32::MAX);

        let mut latencies = self
            .counters
            .latencies
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        latencies.record(latency, 1);
    }

    fn age_micros(&self) -> u64 {
        u64::try_from(self.accepted_at.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

impl Drop for RecordedConnection {
    fn drop(&mut self) {
        if self.expects_response && self.sent_at.load(Ordering::Relaxed) > 0 {
            self.record_latency_once();
        }
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::{edge, parse};

    use super::*;

    fn key() -> TrafficKey {
        TrafficKey {
            import: Some((parse("demo/a"), Some(parse("west")))),
            edge: Some(edge("", "a", "").into()),
        }
    }

    #[test]
    fn idle_counters_are_removed_after_their_last_connection() {
        let recorder = TrafficRecorder::<TrafficKey>::default();
        let connection = recorder.connected(key(), Instant::now(), 0);

        let take = || {
            (
                recorder.take().imports.len(),
                recorder.0.lock().unwrap().len(),
            )
        };
        assert_eq!([take(), take()], [(1, 1), (0, 1)]);

        connection.moved(Direction::ToClient, 5);
        drop(connection);
        assert_eq!([take(), take()], [(1, 1), (0, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn latency_is_the_time_until_the_first_response() {
        let recorder = TrafficRecorder::<TrafficKey>::default();
        let connection = recorder.connected(key(), Instant::now(), 0);
        tokio::time::advance(Duration::from_secs(5)).await;
        connection.moved(Direction::ToServer, 10);
        tokio::time::advance(Duration::from_millis(80)).await;
        connection.moved(Direction::ToClient, 20);
        recorder.failed(key());

        let report = recorder.take();
        assert!(report.imports.values().eq(report.edges.values()));

        let stats = report.imports.values().next().unwrap();
        assert_eq!(
            (
                stats.connections,
                stats.failed_connections,
                stats.bytes_sent,
                stats.bytes_received
            ),
            (2, 1, 10, 20)
        );

        assert!(
            stats.latencies.percentile(99).unwrap().abs_diff(80_000) < 6_000,
            "{stats:?}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_gives_up_on_a_response_has_its_wait_as_latency() {
        for (expects_response, sent, has_latency) in
            [(true, 10, true), (true, 0, false), (false, 10, false)]
        {
            let recorder = TrafficRecorder::<TrafficKey>::default();
            let mut connection = recorder.connected(key(), Instant::now(), sent);
            if expects_response {
                connection.expect_response();
            }

            tokio::time::advance(Duration::from_secs(3)).await;
            drop(connection);

            let report = recorder.take();
            let median = report
                .imports
                .values()
                .next()
                .unwrap()
                .latencies
                .percentile(50);
            assert_eq!(median.is_some(), has_latency);
            assert!(median.is_none_or(|micros| micros.abs_diff(3_000_000) < 200_000));
        }
    }

    #[test]
    fn keys_are_bounded_while_no_agent_takes_them() {
        let recorder = TrafficRecorder::<TrafficKey>::default();
        let west = "west".parse().unwrap();
        for number in 0..=MAX_KEYS {
            recorder.attempt_failed(&format!("demo/preview-{number}").parse().unwrap(), &west);
        }
        assert_eq!(recorder.0.lock().unwrap().len(), MAX_KEYS);
    }
}
