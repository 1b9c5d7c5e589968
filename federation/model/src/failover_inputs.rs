//! What one cluster needs to choose among exporters, besides the catalog: its measured links and
//! its policies.
//!
//! The cluster's agent maintains them and works without the servers. The servers store them for
//! `isthmus explain` and `isthmus failover simulate`, and do not forward them to other clusters.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::connectivity::MAX_RELAYS;
use crate::endpoint_list::MAX_ENDPOINT_LABELS;
use crate::export::{MAX_LABEL_VALUE, MAX_QUALIFIED_NAME};
use crate::ids::{ClusterId, ServiceId};
use crate::link::Link;
use crate::policy::{FailoverPolicy, MAX_NAMED, Order, Scope};
use crate::rejection::{Rejection, check_limits};

/// Maximum number of links of a cluster.
pub const MAX_LINKS: usize = 1_024;
/// Maximum number of policies of a cluster.
pub const MAX_POLICIES: usize = 256;

/// The label of a subset that selects the endpoints of one cluster.
pub const CLUSTER_LABEL: &str = "topology.istio.io/cluster";

/// Maximum number of routed subsets of a cluster.
pub const MAX_SUBSETS: usize = 256;

/// Links and policies of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverInputs {
    /// Links to other clusters. Clusters without a measurement are missing.
    pub links: BTreeMap<ClusterId, Link>,
    /// Failover policies by the services that they apply to. Each includes the limits of the wider
    /// scopes.
    pub policies: BTreeMap<Scope, FailoverPolicy>,
    /// The subsets of imports that its routes select. Only the check of a drain uses them. Since
    /// [`RECOVERY_COMMAND_SET`](crate::command::RECOVERY_COMMAND_SET).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub subsets: BTreeSet<RoutedSubset>,
}

/// The endpoints of a service that have these labels.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RoutedSubset {
    pub service: ServiceId,
    pub labels: BTreeMap<String, String>,
}

impl RoutedSubset {
    /// Whether an exported endpoint can have its labels.
    pub fn is_within_limits(&self) -> bool {
        self.labels.len() <= MAX_ENDPOINT_LABELS
            && self.labels.iter().all(|(key, value)| {
                key.len() <= MAX_QUALIFIED_NAME && value.len() <= MAX_LABEL_VALUE
            })
    }
}

impl FailoverInputs {
    /// The clusters whose gateways are reachable again, compared with `earlier`.
    pub fn recovered<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a ClusterId> {
        let is_reachable =
            |inputs: &Self, cluster| inputs.links.get(cluster).is_none_or(Link::is_reachable);
        self.links
            .keys()
            .filter(move |cluster| is_reachable(self, cluster) && !is_reachable(earlier, cluster))
    }

    /// The policy for calls to `service`: that of the service, else of its namespace, else of the
    /// cluster. Absent if none is set.
    pub fn policy(&self, service: &ServiceId) -> Option<(Scope, &FailoverPolicy)> {
        if self.policies.is_empty() {
            return None;
        }

        let scopes = [
            Scope::Service(service.clone()),
            Scope::Namespace(service.namespace.clone()),
            Scope::All,
        ];

        scopes.into_iter().find_map(|scope| {
            let policy = self.policies.get(&scope)?;
            Some((scope, policy))
        })
    }

    /// Rejects lists that exceed their limits.
    pub(crate) fn check_bounds(&self) -> Result<(), Rejection> {
        let names = |policy: &FailoverPolicy| {
            let clusters = match &policy.order {
                Order::Region | Order::Latency => 0,
                Order::Clusters(clusters) => clusters.len(),
                Order::Weights(weights) => weights.len(),
            };

            clusters.max(policy.excluded_clusters.len()).max(
                policy
                    .allowed_regions
                    .as_ref()
                    .map_or(0, |regions| regions.len()),
            )
        };

        let most_names = self.policies.values().map(names).max().unwrap_or(0);
        let most_relays = self
            .links
            .values()
            .map(|link| link.relays.len())
            .max()
            .unwrap_or(0);

        check_limits(&[
            ("relays of a link", most_relays, MAX_RELAYS),
            ("measured clusters", self.links.len(), MAX_LINKS),
            ("failover policies", self.policies.len(), MAX_POLICIES),
            ("routed subsets", self.subsets.len(), MAX_SUBSETS),
            ("names in a failover policy", most_names, MAX_NAMED),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_policy_applies() {
        let policy = |threshold| FailoverPolicy {
            threshold,
            ..FailoverPolicy::default()
        };

        let policies = [("*", 10), ("shop/*", 20), ("shop/catalog", 30)];
        let policies =
            policies.map(|(scope, threshold)| (scope.parse().unwrap(), policy(threshold)));
        let inputs = FailoverInputs {
            policies: policies.into(),
            ..FailoverInputs::default()
        };

        for (service, expected) in [("shop/catalog", 30), ("shop/cart", 20), ("demo/echo", 10)] {
            let found = inputs.policy(&service.parse().unwrap()).unwrap().1;
            assert_eq!(found.threshold, expected, "{service}");
        }

        assert_eq!(
            FailoverInputs::default().policy(&"shop/cart".parse().unwrap()),
            None
        );
    }

    #[test]
    fn oversized_policy_is_rejected() {
        let clusters: Vec<ClusterId> = (0..=MAX_NAMED)
            .map(|n| format!("c{n}").parse().unwrap())
            .collect();
        let policy = FailoverPolicy {
            order: Order::Clusters(clusters),
            ..FailoverPolicy::default()
        };

        let inputs = FailoverInputs {
            policies: [(Scope::All, policy)].into(),
            ..FailoverInputs::default()
        };
        assert!(matches!(
            inputs.check_bounds(),
            Err(Rejection::TooMany { .. })
        ));
        assert_eq!(FailoverInputs::default().check_bounds(), Ok(()));
    }
}
