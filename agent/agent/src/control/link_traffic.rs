//! Adds up the TCP traffic of the east-west gateways with each other cluster, for `/status`,
//! metrics and the servers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::ClusterId;
use federation_model::link_traffic::{LinkCounters, WINDOW_SECONDS};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use serde_json::{Value, json};
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(WINDOW_SECONDS);
/// Increases within this time share an entry, so that memory does not grow with the number of
/// gateways.
const RESOLUTION: Duration = Duration::from_secs(1);

/// Counters by the other cluster.
pub(super) type PeerCounters = BTreeMap<ClusterId, LinkCounters>;

/// The traffic of all gateways, also of those that are connected to another replica. Clones share
/// it.
#[derive(Debug, Clone, Default)]
pub struct LinkTraffic(Arc<Mutex<BTreeMap<ClusterId, PeerTraffic>>>);

#[derive(Debug, Default)]
struct PeerTraffic {
    total: LinkCounters,
    /// The oldest first.
    increases: VecDeque<(Instant, LinkCounters)>,
}

impl PeerTraffic {
    fn last_minute(&self) -> LinkCounters {
        let recent = self
            .increases
            .iter()
            .filter(|(at, _)| at.elapsed() < WINDOW);
        recent.fold(LinkCounters::default(), |sum, (_, increase)| {
            sum.plus(*increase)
        })
    }
}

impl LinkTraffic {
    /// Adds the increase between two reports of one gateway. The first report, and the first after
    /// a restart, add nothing: the time that they cover is unknown.
    pub(super) fn record(&self, previous: Option<&PeerCounters>, reported: &PeerCounters) {
        let mut peers = self.lock();
        for (cluster, counters) in reported {
            let increase = previous
                .and_then(|previous| counters.since(*previous.get(cluster)?))
                .unwrap_or_default();
            let peer = peers.entry(cluster.clone()).or_default();
            peer.total = peer.total.plus(increase);

            match peer.increases.back_mut() {
                Some((at, last)) if at.elapsed() < RESOLUTION => *last = last.plus(increase),
                _ => peer.increases.push_back((Instant::now(), increase)),
            }
        }

        peers.retain(|_, peer| {
            peer.increases.retain(|(at, _)| at.elapsed() < WINDOW);
            !peer.increases.is_empty()
        });
    }

    /// The traffic with `cluster` that the gateways reported within the last minute.
    pub fn last_minute(&self, cluster: &ClusterId) -> LinkCounters {
        self.lock()
            .get(cluster)
            .map(PeerTraffic::last_minute)
            .unwrap_or_default()
    }

    /// The rates of the last minute and the totals, by cluster.
    pub fn render(&self) -> Value {
        let render = |(cluster, peer): (&ClusterId, &PeerTraffic)| {
            let recent = peer.last_minute();
            let figures = json!({
                "sent_bytes_per_second": recent.sent_bytes.div_ceil(WINDOW_SECONDS),
                "received_bytes_per_second": recent.received_bytes.div_ceil(WINDOW_SECONDS),
                "retransmitted_ppm": recent.retransmitted_ppm(),
                "total": peer.total,
            });
            (cluster.to_string(), figures)
        };

        self.lock().iter().map(render).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterId, PeerTraffic>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for LinkTraffic {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let peers = self.lock();
        let mut counter = |name, help, value: fn(LinkCounters) -> ConstCounter| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            peers.iter().try_for_each(|(cluster, peer)| {
                value(peer.total).encode(family.encode_family(&[("peer", cluster.as_str())])?)
            })
        };

        counter(
            "isthmus_agent_link_sent_bytes",
            "Bytes that the east-west gateways sent to another cluster",
            |total| ConstCounter::new(total.sent_bytes),
        )?;

        counter(
            "isthmus_agent_link_received_bytes",
            "Bytes that the east-west gateways received from another cluster",
            |total| ConstCounter::new(total.received_bytes),
        )?;

        counter(
            "isthmus_agent_link_sent_segments",
            "TCP segments that the east-west gateways sent to another cluster",
            |total| ConstCounter::new(total.sent_segments),
        )?;

        counter(
            "isthmus_agent_link_retransmitted_segments",
            "TCP segments that the east-west gateways retransmitted to another cluster",
            |total| ConstCounter::new(total.retransmitted_segments),
        )
    }
}

#[cfg(test)]
mod tests {
    use agent_api::gateway::ProbedCluster;

    use super::*;
    use crate::control::probes::Probes;

    #[tokio::test(start_paused = true)]
    async fn link_traffic_adds_up_across_gateways_replicas_and_restarts() {
        let probes = Probes::default();
        let report = |gateway, sent_bytes, replica| {
            let west = ProbedCluster {
                cluster: "west".to_owned(),
                sent_bytes,
                ..ProbedCluster::default()
            };

            probes.record(gateway, vec![west], replica).unwrap();
            probes
                .traffic()
                .last_minute(&"west".parse().unwrap())
                .sent_bytes
        };

        assert_eq!(
            report("a", 9_000, None),
            0,
            "the gateway is older than the agent"
        );
        assert_eq!(report("a", 9_100, None), 100);
        assert_eq!(report("a", 9_100, Some("replica")), 100);

        tokio::time::advance(WINDOW / 2).await;
        report("b", 0, Some("replica"));
        assert_eq!(report("b", 20, Some("replica")), 120);
        assert_eq!(report("a", 0, None), 120, "the gateway has restarted");

        tokio::time::advance(WINDOW / 2).await;
        assert_eq!(report("a", 3, None), 23);
        assert_eq!(
            probes.traffic().render()["west"]["total"]["sent_bytes"],
            123
        );
    }
}
