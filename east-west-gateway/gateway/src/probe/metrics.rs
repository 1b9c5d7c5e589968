//! The round trips that the gateway reports to its agent, as metrics. So Prometheus has the figures
//! of `isthmus latency`, which the wide buckets of a histogram cannot give.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::PeerLinks;
use super::summary::summary;
use crate::peers::traffic::PeerTraffic;

#[derive(Debug)]
pub(crate) struct RoundTripCollector(pub(crate) PeerLinks);

impl Collector for RoundTripCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let peers = summary(&self.0.all(), &PeerTraffic::default());

        let name = "isthmus_gateway_recent_round_trip_seconds";
        let help = "Percentiles of the recent round trips to another cluster; absent while it is unreachable";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for peer in peers.iter().filter(|it| it.answers && it.p50_micros > 0) {
            for (percentile, micros) in [
                ("50", peer.p50_micros),
                ("90", peer.p90_micros),
                ("99", peer.p99_micros),
            ] {
                let labels = [("peer", peer.cluster.as_str()), ("percentile", percentile)];
                ConstGauge::new(f64::from(micros) / 1e6).encode(family.encode_family(&labels)?)?;
            }
        }

        let name = "isthmus_gateway_round_trip_age_seconds";
        let help = "Time since the last round trip to another cluster";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for peer in &peers {
            if let Some(millis) = peer.age_millis {
                let labels = [("peer", peer.cluster.as_str())];
                ConstGauge::new(f64::from(millis) / 1e3).encode(family.encode_family(&labels)?)?;
            }
        }

        Ok(())
    }
}
