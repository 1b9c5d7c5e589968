//! Ranks the clusters that serve a global host, for the DNS answers of one cluster.

use std::collections::BTreeSet;

use super::Caller;
use super::share::{Offer, Rules, shares};
use crate::cluster::Cluster;
use crate::drain::Traffic;
use crate::global_host::{GlobalHost, HostGrant, IngressHost};
use crate::ids::ClusterId;
use crate::link::Link;
use crate::policy::FailoverPolicy;
use crate::shared_map::SharedMap;

/// A cluster that publishes a host, or has a grant for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostTarget {
    pub cluster: ClusterId,
    /// Its addresses.
    pub ingress: IngressHost,
    /// Absent if it may not serve the host.
    pub grant: Option<HostGrant>,
    /// Whether it can serve the host.
    pub state: HostState,
    /// Its share of the answers, in thousandths.
    pub share: u32,
}

/// Whether a cluster can serve a host, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostState {
    /// It can.
    Healthy,
    /// It can, but an operator has drained it.
    Drained,
    /// Its gateway does not run, or the host has no backend.
    NotReady,
    /// Neither the servers nor the probes reach the cluster.
    Unreachable,
    /// It does not publish the host, or its gateway has no public address.
    NoAddress,
    /// No operator has granted the host to it.
    NotGranted,
}

impl HostState {
    /// The state in words.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Drained => "drained",
            Self::NotReady => "not ready",
            Self::Unreachable => "unreachable",
            Self::NoAddress => "no address",
            Self::NotGranted => "not granted",
        }
    }
}

/// The names that can have answers of their own: all published and all granted hosts. Another name
/// has the answers of the most specific wildcard among them.
pub fn global_hosts(clusters: &SharedMap<ClusterId, Cluster>) -> BTreeSet<&GlobalHost> {
    clusters
        .values()
        .flat_map(|it| it.ingress_hosts.keys().chain(it.host_grants.keys()))
        .collect()
}

impl Caller<'_> {
    /// The clusters that publish `host` or have its grant, in the order of preference. Some have a
    /// share if any of them has a grant and an address.
    ///
    /// `are_leases_current` is false without a federation server or a quorum. A failed probe alone
    /// then removes a cluster.
    pub fn rank_host(&self, host: &GlobalHost, are_leases_current: bool) -> Vec<HostTarget> {
        // The most specific grant applies to all clusters, so that it can exclude some from a
        // wildcard.
        let granted = host.patterns().find(|it| {
            self.clusters
                .values()
                .any(|cluster| cluster.host_grants.contains_key(it))
        });
        let target = |cluster: &Cluster| {
            let grant = granted
                .as_ref()
                .and_then(|pattern| cluster.host_grants.get(pattern))
                .copied();

            let ingress = match host.find_in(&cluster.ingress_hosts) {
                Some((_, ingress)) => ingress.clone(),
                None if grant.is_some() => IngressHost::default(),
                None => return None,
            };

            let state = match grant {
                None => HostState::NotGranted,
                Some(_) => self.host_state(cluster, &ingress, are_leases_current),
            };

            let target = HostTarget {
                cluster: cluster.id.clone(),
                ingress,
                grant,
                state,
                share: 0,
            };
            Some((self.host_order(cluster, grant), cluster.traffic, target))
        };
        let mut targets: Vec<_> = self.clusters.values().filter_map(target).collect();
        targets.sort_by_key(|(order, ..)| *order);

        // An empty answer would be cached, and no better than a doubtful one.
        let best = targets
            .iter()
            .map(|(.., target)| target.state)
            .min()
            .filter(|best| *best <= HostState::Unreachable);
        let tiers = targets
            .chunk_by(|a, b| a.0 == b.0)
            .zip((0..=u8::MAX).chain(std::iter::repeat(u8::MAX)));
        let offers = tiers.flat_map(|(targets, tier)| {
            targets.iter().map(move |(_, traffic, target)| Offer {
                tier: if best <= Some(HostState::Drained) {
                    tier
                } else {
                    0
                },
                ready: (Some(target.state) == best).into(),
                total: 0,
                weight: target.grant.map(|grant| grant.weight.unwrap_or(1)),
                traffic: if best == Some(HostState::Healthy) {
                    *traffic
                } else {
                    Traffic::ALL
                },
                last_resort: false,
                limited: false,
            })
        });
        let shares = shares(
            &Vec::from_iter(offers),
            Rules::of(&FailoverPolicy::default()),
        );
        targets
            .into_iter()
            .zip(shares)
            .map(|((.., target), share)| HostTarget { share, ..target })
            .collect()
    }

    fn host_state(
        &self,
        cluster: &Cluster,
        ingress: &IngressHost,
        are_leases_current: bool,
    ) -> HostState {
        let is_probed_up = self.inputs.links.get(&cluster.id).map(Link::is_reachable);

        // Either sign alone can be a fault of the control plane or of one link, while external
        // clients still get through.
        let is_lost = match is_probed_up {
            Some(true) => false,
            Some(false) => !cluster.lease.is_held() || !are_leases_current,
            None => !cluster.lease.is_held(),
        };

        if !ingress.has_address() {
            HostState::NoAddress
        } else if is_lost && cluster.id != *self.cluster {
            HostState::Unreachable
        } else if !ingress.is_ready {
            HostState::NotReady
        } else if cluster.traffic == Traffic::NONE {
            HostState::Drained
        } else {
            HostState::Healthy
        }
    }

    /// The sort key of a tier: the priority, and without weights the distance.
    fn host_order(&self, cluster: &Cluster, grant: Option<HostGrant>) -> (u8, [bool; 2], u32) {
        let HostGrant { priority, weight } = grant.unwrap_or(HostGrant {
            priority: u8::MAX,
            weight: None,
        });

        if weight.is_some() || cluster.id == *self.cluster {
            return (priority, [false; 2], 0);
        }

        let region = self
            .clusters
            .get(self.cluster)
            .and_then(|own| own.region.as_ref());
        let is_other_region = region.is_none() || region != cluster.region.as_ref();

        let round_trip = self
            .inputs
            .links
            .get(&cluster.id)
            .and_then(|link| link.round_trip);

        (
            priority,
            [true, is_other_region],
            round_trip.map_or(u32::MAX, |times| times.p50.micros()),
        )
    }
}
