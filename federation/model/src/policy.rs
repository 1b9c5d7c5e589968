//! Failover policies: how the clients of a cluster choose among the exporters of a service. They
//! are part of the cluster's [`FailoverInputs`](crate::failover_inputs::FailoverInputs).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, InvalidServiceId, Namespace, Region, ServiceId};
use crate::recovery::RampUp;

/// Maximum number of clusters in one policy, and of regions.
pub const MAX_NAMED: usize = 64;
/// Largest weight of a cluster.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// A failover policy for one or more services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverPolicy {
    /// The order in which exporters are used.
    pub order: Order,
    /// Percentage of ready endpoints, 1 to 100, with which a cluster takes all of its traffic. With
    /// fewer, it passes on traffic in proportion.
    pub threshold: u8,
    /// Largest share of traffic for one other cluster, in percent, 1 to 100. Ignored if the
    /// remaining clusters cannot take the rest.
    pub max_share: u8,
    /// With fewer healthy clusters than this, clusters that seem down are used as well, so that the
    /// remaining ones are not overloaded. 0: only if no healthy cluster remains.
    #[serde(default)]
    pub min_clusters: u8,
    /// Regions that may receive traffic; the cluster itself always may. Absent: all regions.
    pub allowed_regions: Option<BTreeSet<Region>>,
    /// Other clusters that receive no traffic, not even as a last resort or as a relay. Since
    /// [`ROLES_COMMAND_SET`](crate::command::ROLES_COMMAND_SET).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded_clusters: BTreeSet<ClusterId>,
    /// How traffic returns to a recovered cluster.
    #[serde(rename = "probation")]
    pub ramp_up: RampUp,
}

/// The order in which exporters are used. The cluster's own endpoints come first, unless the policy
/// gives it a weight.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Its own region first, then other regions; within them by latency.
    #[default]
    Region,
    /// By latency, in all regions.
    Latency,
    /// In this order; then all others by region.
    Clusters(Vec<ClusterId>),
    /// Together, by weight; then all others by region, also those with the weight 0.
    Weights(BTreeMap<ClusterId, u32>),
}

impl Order {
    /// The weight of a cluster, which can be 0.
    pub fn weight(&self, cluster: &ClusterId) -> Option<u32> {
        match self {
            Self::Weights(weights) => weights.get(cluster).copied(),
            Self::Region | Self::Latency | Self::Clusters(_) => None,
        }
    }
}

impl FailoverPolicy {
    /// Whether another cluster may receive traffic. If the policy restricts regions, a cluster
    /// without a region may not.
    pub fn allows(&self, cluster: &ClusterId, region: Option<&Region>) -> bool {
        let allowed = self.allowed_regions.as_ref();

        !self.excluded_clusters.contains(cluster)
            && allowed.is_none_or(|allowed| region.is_some_and(|region| allowed.contains(region)))
    }

    /// Adds the limits of `other`. The result allows only the clusters that both policies allow.
    pub fn add_limits(&mut self, other: &Self) {
        if let Some(allowed) = &other.allowed_regions {
            self.allowed_regions
                .get_or_insert_with(|| allowed.clone())
                .retain(|region| allowed.contains(region));
        }
        self.excluded_clusters
            .extend(other.excluded_clusters.iter().cloned());
    }

    pub fn allows_all(&self) -> bool {
        self.allowed_regions.is_none() && self.excluded_clusters.is_empty()
    }
}

impl Default for FailoverPolicy {
    fn default() -> Self {
        Self {
            order: Order::Region,
            threshold: 70,
            max_share: 100,
            min_clusters: 0,
            allowed_regions: None,
            excluded_clusters: BTreeSet::new(),
            ramp_up: RampUp::default(),
        }
    }
}

/// The services that a policy applies to. The most specific policy sets the order. Written as `*`,
/// `shop/*` or `shop/catalog`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Scope {
    /// All services.
    All,
    /// All services of a namespace.
    Namespace(Namespace),
    /// One service.
    Service(ServiceId),
}

impl Scope {
    pub fn includes(&self, service: &ServiceId) -> bool {
        match self {
            Self::All => true,
            Self::Namespace(namespace) => *namespace == service.namespace,
            Self::Service(own) => own == service,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("*"),
            Self::Namespace(namespace) => write!(f, "{namespace}/*"),
            Self::Service(service) => service.fmt(f),
        }
    }
}

impl FromStr for Scope {
    type Err = InvalidServiceId;
    fn from_str(text: &str) -> Result<Self, InvalidServiceId> {
        match text.strip_suffix("/*") {
            _ if text == "*" => Ok(Self::All),
            Some(namespace) => Ok(Self::Namespace(namespace.parse()?)),
            None => text.parse().map(Self::Service),
        }
    }
}

impl TryFrom<String> for Scope {
    type Error = InvalidServiceId;
    fn try_from(text: String) -> Result<Self, InvalidServiceId> {
        text.parse()
    }
}

impl From<Scope> for String {
    fn from(scope: Scope) -> Self {
        scope.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scope_survives_formatting_and_parsing() {
        for text in ["*", "shop/*", "shop/catalog"] {
            assert_eq!(text.parse::<Scope>().unwrap().to_string(), text);
            assert_eq!(
                serde_json::to_string(&text.parse::<Scope>().unwrap()).unwrap(),
                format!("{text:?}")
            );
        }

        for wrong in ["", "/*", "shop", "Shop/*", "*/catalog", "a/b/*"] {
            assert!(wrong.parse::<Scope>().is_err(), "{wrong}");
        }
    }
}
