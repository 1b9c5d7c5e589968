//! Throughput and retransmissions of the TCP connections with each other cluster, in both
//! directions.
//!
//! TLS that the gateway only forwards to a sidecar is not included, because its source is unknown.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use east_west_gateway_data_path::link::TcpCounters;
use federation_kit::drain::DrainWatcher;
use federation_model::ClusterId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use serde_json::{Value, json};
use tokio::time::interval;

/// The period of the rates on the status page.
const RATE_SECONDS: u64 = 5;

type Field = fn(&TcpCounters) -> &Counter;

/// The traffic with all other clusters. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct PeerTraffic(Arc<Mutex<BTreeMap<ClusterId, ClusterTraffic>>>);

#[derive(Debug, Default)]
struct ClusterTraffic {
    counters: Arc<TcpCounters>,
    sent: Rate,
    received: Rate,
}

#[derive(Debug, Default)]
struct Rate {
    total: u64,
    per_second: u64,
}

impl Rate {
    fn update(&mut self, total: u64) {
        *self = Self {
            total,
            per_second: total.saturating_sub(self.total) / RATE_SECONDS,
        };
    }
}

impl PeerTraffic {
    /// The totals since the gateway started.
    pub fn counters(&self, cluster: &ClusterId) -> Arc<TcpCounters> {
        Arc::clone(&self.lock().entry(cluster.clone()).or_default().counters)
    }

    pub(super) fn retain(&self, is_known: impl Fn(&ClusterId) -> bool) {
        self.lock().retain(|cluster, _| is_known(cluster));
    }

    /// Updates the rates until the drain begins.
    pub async fn measure_rates(self, drain: DrainWatcher) {
        let mut periods = interval(Duration::from_secs(RATE_SECONDS));
        loop {
            tokio::select! {
                _ = periods.tick() => {}
                () = drain.wait() => return,
            }

            for ClusterTraffic {
                counters,
                sent,
                received,
            } in self.lock().values_mut()
            {
                sent.update(counters.sent_bytes.get());
                received.update(counters.received_bytes.get());
            }
        }
    }

    /// The entries of the status page.
    pub fn status(&self) -> Vec<Value> {
        let entry = |(
            cluster,
            ClusterTraffic {
                counters,
                sent,
                received,
            },
        ): (&ClusterId, &ClusterTraffic)| {
            json!({
                "cluster": cluster,
                "sent_bytes": counters.sent_bytes.get(),
                "received_bytes": counters.received_bytes.get(),
                "sent_bytes_per_second": sent.per_second,
                "received_bytes_per_second": received.per_second,
                "sent_segments": counters.sent_segments.get(),
                "retransmitted_segments": counters.retransmitted_segments.get(),
            })
        };

        self.lock().iter().map(entry).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterId, ClusterTraffic>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for PeerTraffic {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut encode = |name, help, kind, field: Field| {
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            self.lock().iter().try_for_each(|(cluster, traffic)| {
                field(&traffic.counters)
                    .encode(family.encode_family(&[("peer", cluster.as_str())])?)
            })
        };

        let help = "Bytes sent to another cluster, with TLS overhead";
        encode("peer_sent_bytes", help, MetricType::Counter, |it| {
            &it.sent_bytes
        })?;

        let help = "Bytes received from another cluster, with TLS overhead";
        encode("peer_received_bytes", help, MetricType::Counter, |it| {
            &it.received_bytes
        })?;

        let help = "TCP segments with data sent to another cluster";
        encode("peer_sent_segments", help, MetricType::Counter, |it| {
            &it.sent_segments
        })?;

        let help = "TCP segments retransmitted to another cluster";
        encode(
            "peer_retransmitted_segments",
            help,
            MetricType::Counter,
            |it| &it.retransmitted_segments,
        )
    }
}
