//! Statistics of the calls of local clients, by service and target cluster. The agent collects them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use federation_model::calls::{CallStats, Latencies};
use federation_model::edge::{Edge, Edges, Protocol, WorkloadId};
use federation_model::{ClusterId, ServiceId};
use tokio::time::Instant;

use crate::relay::Direction;

/// The service, and the cluster that served the call; `None` if no target was reachable.
pub type CallKey = (ServiceId, Option<ClusterId>);

/// The protocol for the service graph; `None` if the calls are no edge of this gateway.
type EdgeProtocol = Option<Protocol>;

/// Calls since the last report. Its size is limited by the imported services and their targets.
#[derive(Debug, Default)]
pub struct CallRecorder(Mutex<HashMap<(CallKey, EdgeProtocol), Arc<CallCounters>>>);

#[derive(Debug, Default)]
struct CallCounters {
    connections: AtomicU32,
    failed_connections: AtomicU32,
    failed_attempts: AtomicU32,
    bytes_sent: AtomicU64,
    bytes_received: AtomicU64,
    latencies: Mutex<Latencies>,
}

/// A connection whose traffic is counted.
#[derive(Debug)]
pub struct RecordedCall {
    counters: Arc<CallCounters>,
    accepted_at: Instant,
    /// When the client sent its first data, in microseconds since `accepted_at`, plus one. Zero before that.
    sent_at: AtomicU64,
    answered: AtomicBool,
}

impl CallRecorder {
    fn counters(&self, key: CallKey, edge: EdgeProtocol) -> Arc<CallCounters> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry((key, edge)).or_default())
    }

    /// Records a connection for which no target was reachable.
    pub fn failed(&self, service: &ServiceId, protocol: Protocol) {
        let counters = self.counters((service.clone(), None), Some(protocol));
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.failed_connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the endpoints in `cluster` did not accept a connection, so that another target is tried.
    pub fn attempt_failed(&self, service: &ServiceId, cluster: &ClusterId) {
        let counters = self.counters((service.clone(), Some(cluster.clone())), None);
        counters.failed_attempts.fetch_add(1, Ordering::Relaxed);
    }

    /// Records a connection to `cluster`, over which `sent` bytes of the client were already sent.
    pub fn connected(
        &self,
        service: &ServiceId,
        cluster: &ClusterId,
        edge: EdgeProtocol,
        accepted_at: Instant,
        sent: usize,
    ) -> Arc<RecordedCall> {
        let counters = self.counters((service.clone(), Some(cluster.clone())), edge);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.bytes_sent.fetch_add(sent as u64, Ordering::Relaxed);
        let sent_at = AtomicU64::new(u64::from(sent > 0));
        Arc::new(RecordedCall { counters, accepted_at, sent_at, answered: AtomicBool::new(false) })
    }

    /// Removes and returns the calls since the last time, and their edges from the `local` cluster.
    pub fn take(&self, local: Option<&ClusterId>) -> (HashMap<CallKey, CallStats>, Edges) {
        let (mut calls, mut edges) = (HashMap::<_, CallStats>::new(), Edges::new());
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|(key, protocol), counters| {
            let stats = counters.take();
            let is_idle = stats.is_empty();
            if !is_idle {
                calls.entry(key.clone()).or_default().add(&stats);
                let edge = |protocol| Edge::to_import(WorkloadId::unknown(local.cloned()), key, protocol);
                edges.extend(protocol.map(|protocol| (edge(protocol).into(), stats)));
            }
            // Open connections continue to use their counters.
            !is_idle || Arc::strong_count(counters) > 1
        });
        (calls, edges)
    }
}

impl CallCounters {
    fn take(&self) -> CallStats {
        let latencies = &mut *self.latencies.lock().unwrap_or_else(PoisonError::into_inner);
        CallStats {
            connections: self.connections.swap(0, Ordering::Relaxed),
            failed_connections: self.failed_connections.swap(0, Ordering::Relaxed),
            failed_attempts: self.failed_attempts.swap(0, Ordering::Relaxed),
            bytes_sent: self.bytes_sent.swap(0, Ordering::Relaxed),
            bytes_received: self.bytes_received.swap(0, Ordering::Relaxed),
            latencies: std::mem::take(latencies),
            ..CallStats::default()
        }
    }
}

impl RecordedCall {
    /// Records transferred bytes. The first response determines the latency of the connection.
    pub fn moved(&self, direction: Direction, bytes: usize) {
        let elapsed = || u64::try_from(self.accepted_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        match direction {
            Direction::ToServer => {
                self.counters.bytes_sent.fetch_add(bytes as u64, Ordering::Relaxed);
                if self.sent_at.load(Ordering::Relaxed) == 0 {
                    self.sent_at.store(elapsed().saturating_add(1), Ordering::Relaxed);
                }
            }
            Direction::ToClient => {
                self.counters.bytes_received.fetch_add(bytes as u64, Ordering::Relaxed);
                if !self.answered.load(Ordering::Relaxed) && !self.answered.swap(true, Ordering::Relaxed) {
                    let sent_at = self.sent_at.load(Ordering::Relaxed).saturating_sub(1);
                    let latency = u32::try_from(elapsed().saturating_sub(sent_at)).unwrap_or(u32::MAX);
                    let mut latencies =
                        self.counters.latencies.lock().unwrap_or_else(PoisonError::into_inner);
                    latencies.record(latency, 1);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use federation_model::testing;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn latency_is_the_time_until_the_first_response() {
        let (calls, service, west) =
            (CallRecorder::default(), testing::parse("demo/a"), testing::parse("west"));
        let call = calls.connected(&service, &west, None, Instant::now(), 0);
        tokio::time::advance(Duration::from_secs(5)).await;
        call.moved(Direction::ToServer, 10);
        tokio::time::advance(Duration::from_millis(80)).await;
        call.moved(Direction::ToClient, 20);
        calls.failed(&service, Protocol::Tcp);
        let (stats, edges) = calls.take(None);
        assert_eq!(
            edges.values().map(CallStats::failed_calls).collect::<Vec<_>>(),
            [1],
            "the server reports the other one"
        );
        let west = &stats[&(service.clone(), Some(west))];
        assert_eq!((west.connections, west.bytes_sent, west.bytes_received), (1, 10, 20));
        assert!(west.latencies.percentile(99).unwrap().abs_diff(80_000) < 6_000, "{west:?}");
        let failed = &stats[&(service, None)];
        assert_eq!((failed.connections, failed.failed_connections), (1, 1));
        // Later traffic of the open connection is part of the next report.
        call.moved(Direction::ToClient, 5);
        assert_eq!(calls.take(None).0.values().map(|stats| stats.bytes_received).collect::<Vec<_>>(), [5]);
        drop(call);
        assert!(calls.take(None).0.is_empty() && calls.0.lock().unwrap().is_empty());
    }
}
