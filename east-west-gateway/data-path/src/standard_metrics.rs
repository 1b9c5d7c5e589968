//! Istio's standard TCP metrics for pods without a sidecar. The proxy is the reporter `source` for
//! local clients, and `destination` for local endpoints whose mTLS it terminates.

mod labels;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::{ClusterId, TrustDomain};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::registry::Registry;
use tokio::time::Instant;

pub use self::labels::{Reporter, SeriesKey};
use crate::copy::Direction;

/// Maximum number of series of each metric.
const MAX_SERIES: usize = 1_000;
/// A series expires after this time without a connection.
const EXPIRY: Duration = Duration::from_secs(30 * 60);

/// Clones share the series.
#[derive(Debug, Clone, Default)]
pub struct StandardMetrics {
    series: Arc<Mutex<BTreeMap<SeriesKey, Series>>>,
    dropped: Counter,
}

#[derive(Debug)]
struct Series {
    counters: Arc<Counters>,
    last_used: Instant,
}

#[derive(Debug, Default)]
struct Counters {
    labels: Vec<(String, String)>,
    opened: AtomicU64,
    closed: AtomicU64,
    /// Towards the client, as in Istio.
    sent: AtomicU64,
    received: AtomicU64,
}

/// Counts a connection as closed when it is dropped.
#[derive(Debug)]
pub struct CountedConnection(Arc<Counters>);

impl StandardMetrics {
    /// Creates and registers the metrics. `prefix` is that of the other metrics of the proxy.
    pub fn register(registry: &mut Registry, prefix: &str) -> Self {
        let metrics = Self::default();
        let help = "Connections that the standard metrics lack, because they have the maximum number of series";
        registry.sub_registry_with_prefix(prefix).register(
            "telemetry_dropped",
            help,
            metrics.dropped.clone(),
        );

        registry.register_collector(Box::new(metrics.clone()));
        metrics
    }

    /// Counts a connection. As in Istio, a failed one counts only as closed. `None` if there are
    /// too many series.
    pub fn count(
        &self,
        key: SeriesKey,
        local: &ClusterId,
        clusters: &BTreeMap<TrustDomain, ClusterId>,
    ) -> Option<CountedConnection> {
        let mut all = self.lock();
        let now = Instant::now();
        if all.len() >= MAX_SERIES && !all.contains_key(&key) {
            self.dropped.inc();
            return None;
        }

        let is_open = key.failure.is_none();
        let series = all.entry(key).or_insert_with_key(|key| Series {
            counters: Counters {
                labels: key.labels(local, clusters),
                ..Counters::default()
            }
            .into(),
            last_used: now,
        });

        series.last_used = now;
        series.counters.opened.fetch_add(is_open.into(), Relaxed);
        Some(CountedConnection(Arc::clone(&series.counters)))
    }

    /// Removes the expired series, and returns the others.
    fn current(&self) -> Vec<Arc<Counters>> {
        let mut all = self.lock();
        let now = Instant::now();
        all.retain(|_, series| {
            if Arc::strong_count(&series.counters) > 1 {
                series.last_used = now;
            }
            now - series.last_used < EXPIRY
        });

        all.values()
            .map(|series| Arc::clone(&series.counters))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SeriesKey, Series>> {
        self.series.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for StandardMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let all = self.current();
        let mut encode = |name, help, counter: fn(&Counters) -> &AtomicU64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            all.iter().try_for_each(|series| {
                ConstCounter::new(counter(series).load(Relaxed))
                    .encode(family.encode_family(&series.labels)?)
            })
        };

        encode(
            "istio_tcp_connections_opened",
            "Established connections",
            |series| &series.opened,
        )?;

        encode(
            "istio_tcp_connections_closed",
            "Closed and failed connections",
            |series| &series.closed,
        )?;

        encode("istio_tcp_sent_bytes", "Bytes to clients", |series| {
            &series.sent
        })?;
        encode("istio_tcp_received_bytes", "Bytes from clients", |series| {
            &series.received
        })
    }
}

impl CountedConnection {
    /// Records transferred bytes.
    pub fn moved(&self, direction: Direction, bytes: usize) {
        let counter = match direction {
            Direction::ToServer => &self.0.received,
            Direction::ToClient => &self.0.sent,
        };
        counter.fetch_add(bytes as u64, Relaxed);
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.closed.fetch_add(1, Relaxed);
    }
}

#[cfg(test)]
mod tests;
