//! Clusters, their gateways and leases.

mod drains;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::cluster_grant::ClusterGrant;
use crate::connectivity::Connectivity;
use crate::drain::{Drain, DrainScope, Traffic};
use crate::global_host::{GlobalHost, HostGrant, IngressHosts};
use crate::ids::{ClusterId, InstanceId, NetworkId, Region, ServiceId, UnixMillis, Zone};
use crate::named_gateway::NamedGateway;
use crate::trust_domain::TrustDomain;

/// Duration of a lease in milliseconds.
pub const LEASE_MILLIS: u64 = 10_000;
/// Maximum number of gateways of one cluster.
pub const MAX_GATEWAYS: usize = 64;
/// Largest weight of a gateway; the smallest is 1.
pub const MAX_GATEWAY_WEIGHT: u32 = 1_000;

/// A cluster, as registered by its agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Its id, unique in the clusterset.
    pub id: ClusterId,
    /// The network of its endpoints.
    pub network: NetworkId,
    /// Its region, for failover.
    pub region: Option<Region>,
    /// Its zone, if it has only one.
    pub zone: Option<Zone>,
    /// The trust domain of its workloads.
    pub trust_domain: TrustDomain,
    /// Gateways that accept calls from other clusters.
    pub gateways: Vec<Gateway>,
    /// The host names of its gateways.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_gateways: Vec<NamedGateway>,
    /// Absent if its agent has a release before 0.3, which connects only directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connectivity: Option<Connectivity>,
    /// The lease of its agent.
    pub lease: Lease,
    /// Its share of its normal traffic. Set by the servers.
    #[serde(default)]
    pub traffic: Traffic,
    /// The share of normal traffic of each drained gateway. Set by the servers.
    #[serde(default)]
    pub gateway_traffic: BTreeMap<SocketAddr, Traffic>,
    /// The share of normal traffic of each drained service and zone. Set by the servers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub partial_traffic: BTreeMap<DrainScope, Traffic>,
    /// The drains whose remaining connections its gateways close. Set by the servers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub closing: BTreeSet<DrainScope>,
    /// The drains from which `traffic`, `partial_traffic` and `closing` follow. Set by the servers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub drains: BTreeMap<DrainScope, Drain>,
    /// The global hosts of its ingress gateways.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ingress_hosts: IngressHosts,
    /// The global hosts that it may serve. Set by operators.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub host_grants: BTreeMap<GlobalHost, HostGrant>,
    /// What it may export, and whether it may grant roles. Set by administrators.
    #[serde(default, skip_serializing_if = "ClusterGrant::is_default")]
    pub grant: ClusterGrant,
    /// Whether the catalog was restored, and its agent has not published since. Set by the servers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_agent: bool,
}

/// An east-west gateway.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gateway {
    /// Address and port that other clusters dial.
    pub address: SocketAddr,
    /// The zone in which it runs.
    pub zone: Option<Zone>,
    /// Its share of traffic relative to the cluster's other gateways, 1 to [`MAX_GATEWAY_WEIGHT`].
    pub weight: u32,
}

/// The lease of a cluster's agent, by the clock of the Raft leader. Agents renew it as a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lease {
    /// The agent is connected.
    Held {
        /// The agent that holds the lease. Commands of other agents are rejected.
        instance: InstanceId,
        /// When the lease expires unless renewed.
        until: UnixMillis,
    },
    /// The lease has expired. Exports of the cluster are kept and used as last resort.
    Expired {
        /// When it expired.
        at: UnixMillis,
    },
}

impl Cluster {
    /// The share of normal traffic that the drain of exactly this scope leaves.
    pub fn traffic_in(&self, scope: &DrainScope) -> Traffic {
        match scope {
            DrainScope::Cluster => self.traffic,
            part => drains::find(&self.partial_traffic, part)
                .copied()
                .unwrap_or_default(),
        }
    }

    /// The share of normal traffic that the drains of the cluster and of `service` leave to its
    /// export.
    pub fn traffic_of(&self, service: &ServiceId) -> Traffic {
        if service.name.is_of_pod() && !self.is_fenced(service) {
            return Traffic::ALL;
        }
        if self.partial_traffic.is_empty() {
            return self.traffic;
        }
        self.traffic
            .min(self.traffic_in(&DrainScope::Service(service.clone())))
    }

    /// Takes the fields that an agent registers from `other`, except for the trust domain.
    pub fn copy_registration(&mut self, other: &Self) {
        self.network.clone_from(&other.network);
        self.region.clone_from(&other.region);
        self.zone.clone_from(&other.zone);
        self.gateways.clone_from(&other.gateways);
        self.named_gateways.clone_from(&other.named_gateways);
        self.connectivity.clone_from(&other.connectivity);
        self.ingress_hosts.clone_from(&other.ingress_hosts);
        self.set_grant(self.grant.clone());
    }

    /// Stores the grant, and applies its region.
    pub(crate) fn set_grant(&mut self, grant: ClusterGrant) {
        if grant.region.is_some() {
            self.region.clone_from(&grant.region);
        }
        self.grant = grant;
    }

    /// Its public and its private gateways.
    pub fn all_gateways(&self) -> impl Iterator<Item = &Gateway> + Clone {
        self.gateways.iter().chain(self.private_gateways())
    }

    /// The weight of each address of its `gateways`, reduced by drains. Fully drained gateways are
    /// left out unless all are drained.
    pub fn gateway_weights(&self, gateways: &[Gateway]) -> BTreeMap<SocketAddr, u32> {
        let mut weights: BTreeMap<SocketAddr, u32> = BTreeMap::new();
        for gateway in gateways.iter().take(MAX_GATEWAYS) {
            let weight = weights.entry(gateway.address).or_default();
            *weight = weight.saturating_add(gateway.weight.max(1));
        }

        let traffic = |address: &SocketAddr| {
            self.gateway_traffic
                .get(address)
                .copied()
                .unwrap_or_default()
        };

        if weights
            .keys()
            .any(|address| traffic(address) != Traffic::NONE)
        {
            weights.retain(|address, weight| {
                *weight = weight.saturating_mul(traffic(address).get().into());
                *weight > 0
            });
        }

        weights
    }

    /// Whether watchers see no difference to `other`. Lease renewals are ignored.
    pub(crate) fn same_for_watchers(&self, other: &Self) -> bool {
        let same_lease = match (&self.lease, &other.lease) {
            (
                Lease::Held { instance, .. },
                Lease::Held {
                    instance: other, ..
                },
            ) => instance == other,
            (lease, other) => lease == other,
        };

        same_lease
            && Self {
                lease: other.lease.clone(),
                ..self.clone()
            } == *other
    }
}

impl Lease {
    /// Whether the agent is connected.
    pub fn is_held(&self) -> bool {
        matches!(self, Self::Held { .. })
    }

    /// Whether it is held and expires within `millis` from `now` unless renewed.
    pub fn expires_within(&self, millis: u64, now: UnixMillis) -> bool {
        matches!(self, Self::Held { until, .. } if *until <= now.plus(millis))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn drained_gateways_get_traffic_only_if_all_are_drained() {
        let at = |last: u8| SocketAddr::from(([192, 0, 2, last], 15443));
        let gateway = |last, weight| Gateway {
            address: at(last),
            zone: None,
            weight,
        };

        let cluster = |traffic: &[(u8, u8)]| Cluster {
            // One gateway is listed twice.
            gateways: vec![gateway(1, 1), gateway(2, 2), gateway(1, 1)],
            gateway_traffic: traffic
                .iter()
                .map(|(last, to)| (at(*last), Traffic::percent(*to)))
                .collect(),
            ..testing::cluster("west")
        };

        for (traffic, expected) in [
            (&[][..], vec![(at(1), 200), (at(2), 200)]),
            (&[(1, 50)], vec![(at(1), 100), (at(2), 200)]),
            (&[(1, 0)], vec![(at(2), 200)]),
            (&[(1, 0), (2, 0)], vec![(at(1), 2), (at(2), 2)]),
            (&[(1, 0), (2, 0), (3, 100)], vec![(at(1), 2), (at(2), 2)]),
        ] {
            let cluster = cluster(traffic);
            assert_eq!(
                cluster.gateway_weights(&cluster.gateways),
                expected.into_iter().collect(),
                "{traffic:?}"
            );
        }
    }
}
