//! The load of the local exports with a capacity. Spill-over hides a part of it from their pods, so
//! autoscalers need these metrics.

use agent_imports::CapacityUse;
use federation_model::Rate;
use federation_model::failover::TOTAL_SHARE;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::load::Loads;

/// The name, the help text and the value of a metric.
type LoadMetric = (&'static str, &'static str, fn(Rate, CapacityUse) -> f64);

const METRICS: [LoadMetric; 3] = [
    (
        "isthmus_agent_service_demand",
        "Calls per second of this cluster's clients to an exported service with a capacity, wherever they are served. \
         Each replica reports the whole cluster: aggregate with max, not sum",
        |demand, _| demand.as_f64(),
    ),
    (
        "isthmus_agent_service_capacity",
        "Calls per second that the ready endpoints of the service in this cluster can take. \
         Each replica reports the whole cluster: aggregate with max, not sum",
        |_, capacity| capacity.local.unwrap_or_default().as_f64(),
    ),
    (
        "isthmus_agent_service_remote_ratio",
        "Share of this cluster's calls to the service that is routed to other clusters, from 0 to 1. \
         Each replica reports the whole cluster: aggregate with max, not sum",
        |_, capacity| remote_ratio(capacity),
    ),
];

/// Reads the values at each scrape.
#[derive(Debug)]
pub struct LoadCollector(pub Loads);

/// The share of the calls that leaves the cluster, from 0 to 1.
pub(crate) fn remote_ratio(capacity: CapacityUse) -> f64 {
    f64::from(capacity.remote_share) / f64::from(TOTAL_SHARE)
}

impl Collector for LoadCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let mut services = self.0.services();

        // Other clusters choose the names of the other services.
        services.retain(|(_, _, capacity)| capacity.local.is_some());

        for (name, help, value) in METRICS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (id, demand, capacity) in &services {
                // Prometheus adds `namespace` and `service` for the agent itself.
                let labels = [
                    ("service_namespace", id.namespace.as_str()),
                    ("service_name", id.name.as_str()),
                ];
                ConstGauge::new(value(*demand, *capacity))
                    .encode(family.encode_family(&labels)?)?;
            }
        }

        Ok(())
    }
}
