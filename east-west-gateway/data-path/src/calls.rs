//! Statistics of connections for the agent, between two reports.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use federation_model::calls::{CallStats, Latencies};
use federation_model::{ClusterId, ServiceId};
use tokio::time::Instant;

use crate::copy::Direction;

/// An imported service, and the cluster that served the call; `None` if no target was reachable.
pub type CallKey = (ServiceId, Option<ClusterId>);

/// Counters by key.
#[derive(Debug)]
pub struct CallTable<K>(Mutex<BTreeMap<K, Arc<CallCounters>>>);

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

impl<K> Default for CallTable<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord + Clone> CallTable<K> {
    fn counters(&self, key: K) -> Arc<CallCounters> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default())
    }

    /// Records a connection that reached no endpoint.
    pub fn failed(&self, key: K) {
        let counters = self.counters(key);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.failed_connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Records a failure after which another target is tried.
    pub fn attempt_failed(&self, key: K) {
        self.counters(key).failed_attempts.fetch_add(1, Ordering::Relaxed);
    }

    /// Records a connection over which `sent` bytes of the client were already sent.
    pub fn connected(&self, key: K, accepted_at: Instant, sent: usize) -> RecordedCall {
        let counters = self.counters(key);
        counters.connections.fetch_add(1, Ordering::Relaxed);
        counters.bytes_sent.fetch_add(sent as u64, Ordering::Relaxed);
        RecordedCall {
            counters,
            accepted_at,
            sent_at: AtomicU64::new(u64::from(sent > 0)),
            answered: AtomicBool::new(false),
        }
    }

    /// Removes and returns the statistics since the last time.
    pub fn take(&self) -> Vec<(K, CallStats)> {
        let mut taken = Vec::new();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|key, counters| {
            let stats = counters.take();
            let is_idle = stats.is_empty();
            taken.extend((!is_idle).then(|| (key.clone(), stats)));
            // Open connections continue to use their counters.
            !is_idle || Arc::strong_count(counters) > 1
        });
        taken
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
    use super::*;

    #[test]
    fn idle_counters_are_removed_after_their_last_connection() {
        let table = CallTable::default();
        let call = table.connected("echo", Instant::now(), 0);
        let take = || (table.take().len(), table.0.lock().unwrap().len());
        assert_eq!([take(), take()], [(1, 1), (0, 1)]);
        drop(call);
        assert_eq!(take(), (0, 0));
    }
}
