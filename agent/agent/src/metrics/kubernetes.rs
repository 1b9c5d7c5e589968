//! Metrics that exist only on Kubernetes. The source and the MCS controller register their own.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{StateLabel, to_gauge};

/// The metrics. Cheap to clone.
#[derive(Debug, Clone)]
pub struct KubernetesMetrics {
    ports: Family<StateLabel, Gauge>,
    gateways: Family<StateLabel, Gauge>,
}

impl KubernetesMetrics {
    /// Creates and registers the metrics.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            ports: Family::default(),
            gateways: Family::default(),
        };

        registry.register(
            "isthmus_agent_egress_ports",
            "Imported ports, by whether a gateway port is assigned to them",
            metrics.ports.clone(),
        );

        registry.register(
            "isthmus_agent_gateways",
            "Local east-west gateways: number of ready gateways, and of addresses for other clusters",
            metrics.gateways.clone(),
        );
        metrics
    }

    /// Sets the number of imported ports with and without a gateway port.
    pub fn set_ports(&self, assigned: usize, missing: usize) {
        for (state, count) in [("assigned", assigned), ("missing", missing)] {
            self.ports
                .get_or_create(&StateLabel { state })
                .set(to_gauge(count));
        }
    }

    /// Sets the number of ready gateways and of external addresses.
    pub fn set_gateways(&self, ready: usize, external: usize) {
        for (state, count) in [("ready", ready), ("external", external)] {
            self.gateways
                .get_or_create(&StateLabel { state })
                .set(to_gauge(count));
        }
    }
}
