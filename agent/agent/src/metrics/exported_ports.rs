//! `isthmus_agent_exported_ports`: shows whether this cluster's own traffic to its exports fails
//! over to other clusters.
//!
//! Computed from the current gateway configuration at each scrape.

use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::{Clusterset, Priority};
use agent_xds::MeshReceiver;
use federation_model::policy::Order;
use federation_model::{ClusterId, FailoverInputs};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::sync::watch;

/// Counts exported ports by the clusters that serve them.
#[derive(Debug)]
pub struct ExportedPortCollector {
    /// The configuration of gateways and proxies.
    pub config: MeshReceiver,
    /// The failover policies that the configuration is based on.
    pub failover_inputs: watch::Receiver<Arc<FailoverInputs>>,
}

/// The clusters that serve local traffic to an exported port. Label `answered`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServedFrom {
    /// This cluster only.
    Local,
    /// This cluster and others.
    Shared,
    /// Other clusters only.
    Remote,
    /// There is no endpoint.
    None,
    /// A policy distributes the traffic by weights, with and without failures.
    Weighted,
}

impl ServedFrom {
    const ALL: [Self; 5] = [
        Self::Local,
        Self::Shared,
        Self::Remote,
        Self::None,
        Self::Weighted,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Local => "here",
            Self::Shared => "shared",
            Self::Remote => "elsewhere",
            Self::None => "nowhere",
            Self::Weighted => "weighted",
        }
    }

    /// Looks at the first priority only: it receives all traffic as long as one of its targets is
    /// reachable.
    fn classify(priorities: &[Priority], local_cluster: &ClusterId) -> Self {
        let targets = priorities
            .first()
            .map(|first| first.endpoints.as_slice())
            .unwrap_or_default();
        let local = targets
            .iter()
            .filter(|target| &target.cluster == local_cluster)
            .count();

        match (local, targets.len()) {
            (_, 0) => Self::None,
            (0, _) => Self::Remote,
            (local, all) if local == all => Self::Local,
            _ => Self::Shared,
        }
    }
}

/// Whether a policy assigns a weight to this cluster, so that its own endpoints are not preferred.
fn is_weighted(inputs: &FailoverInputs, id: &ServicePortId, local_cluster: &ClusterId) -> bool {
    let policy = inputs.policy(&id.service).map(|(_, policy)| &policy.order);
    matches!(policy, Some(Order::Weights(weights)) if weights.contains_key(local_cluster))
}

fn classify_exports(config: &Clusterset, inputs: &FailoverInputs) -> Vec<ServedFrom> {
    let exported = config
        .imports
        .iter()
        .filter(|(id, _)| config.exports.contains_key(id));

    let classified = exported.map(|(id, port)| {
        match ServedFrom::classify(&port.by_gateway, &config.trust.cluster) {
            ServedFrom::Shared | ServedFrom::Remote
                if is_weighted(inputs, id, &config.trust.cluster) =>
            {
                ServedFrom::Weighted
            }
            served_from => served_from,
        }
    });

    classified.collect()
}

impl Collector for ExportedPortCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let name = "isthmus_agent_exported_ports";
        let help = "Exported ports, by the clusters that serve this cluster's own traffic to them";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let Some(current) = self.config.borrow().clone() else {
            return Ok(());
        };

        let inputs = Arc::clone(&self.failover_inputs.borrow());
        let ports = classify_exports(&current.ir.clusterset, &inputs);

        for served_from in ServedFrom::ALL {
            let count = ports.iter().filter(|port| **port == served_from).count();
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            ConstGauge::new(count)
                .encode(family.encode_family(&[("answered", served_from.label())])?)?;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use agent_data_plane::Via;
    use agent_ir::Endpoint;
    use federation_model::policy::{FailoverPolicy, Scope};

    use super::*;

    fn port(groups: &[&[&str]]) -> Vec<Priority> {
        let endpoint = |cluster: &&str| {
            Endpoint::new(
                "127.0.0.1:1".parse().unwrap(),
                cluster.parse().unwrap(),
                Via::Plain,
            )
        };

        groups
            .iter()
            .map(|clusters| Priority {
                endpoints: clusters.iter().map(endpoint).collect(),
            })
            .collect()
    }

    #[test]
    fn weighted_policy_is_not_reported_as_failover() {
        let id: ServicePortId = "demo/echo:80".parse().unwrap();
        let east: ClusterId = "east".parse().unwrap();

        let policy = |weights: &[&str]| {
            let weights = weights
                .iter()
                .map(|cluster| (cluster.parse().unwrap(), 1))
                .collect();
            FailoverPolicy {
                order: Order::Weights(weights),
                ..FailoverPolicy::default()
            }
        };

        let inputs = |policy| FailoverInputs {
            policies: [(Scope::All, policy)].into(),
            ..FailoverInputs::default()
        };
        assert!(is_weighted(&inputs(policy(&["east", "west"])), &id, &east));

        assert!(!is_weighted(
            &inputs(policy(&["west", "south"])),
            &id,
            &east
        ));
        assert!(!is_weighted(&inputs(FailoverPolicy::default()), &id, &east));
        assert!(!is_weighted(&FailoverInputs::default(), &id, &east));
    }

    #[test]
    fn only_first_target_group_is_reported() {
        let east = "east".parse().unwrap();
        for (groups, expected) in [
            (&[&["east", "east"][..], &["west"]][..], ServedFrom::Local),
            (&[&["east", "west"]], ServedFrom::Shared),
            (&[&["west", "south"], &["east"]], ServedFrom::Remote),
            (&[], ServedFrom::None),
        ] {
            assert_eq!(
                ServedFrom::classify(&port(groups), &east),
                expected,
                "{groups:?}"
            );
        }
    }
}
