//! State of each cluster in the catalog. All servers export the same values.

use federation_model::Cluster;
use federation_raft::Node;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

/// `isthmus_cluster_alive{cluster}` and `isthmus_cluster_traffic_ratio{cluster}`, for registered
/// clusters only.
#[derive(Debug)]
pub struct ClusterCollector(pub Node);

impl Collector for ClusterCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let values = |cluster: &Cluster| {
            let alive = f64::from(u8::from(cluster.lease.is_held()));
            (
                cluster.id.clone(),
                [alive, f64::from(cluster.traffic.get()) / 100.0],
            )
        };

        let clusters: Vec<_> = self
            .0
            .read(|state, _| state.clusters().map(values).collect());

        let metrics = [
            (
                "isthmus_cluster_alive",
                "1 while the lease of a cluster is valid",
            ),
            (
                "isthmus_cluster_traffic_ratio",
                "Share of its normal traffic that a cluster receives: 1 unless it is drained",
            ),
        ];

        for (index, (name, help)) in metrics.into_iter().enumerate() {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (cluster, values) in &clusters {
                let value = values.get(index).copied().unwrap_or_default();
                ConstGauge::new(value)
                    .encode(family.encode_family(&[("cluster", cluster.as_str())])?)?;
            }
        }

        Ok(())
    }
}
