//! Ranks the clusters that serve a global host, for the DNS answers of one cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::Caller;
use super::share::{Offer, Rules, shares};
use crate::cluster::Cluster;
use crate::drain::Traffic;
use crate::failover_inputs::FailoverInputs;
use crate::global_host::{GlobalHost, HostGrant, IngressHost};
use crate::ids::{ClusterId, UnixMillis};
use crate::link::Link;
use crate::policy::{FailoverPolicy, Scope};
use crate::recovery::{RampUp, Recovery};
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

/// What a name server knows besides the catalog and its links.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostEvidence {
    /// Whether leases cannot expire, because no federation server or no quorum is reachable.
    pub are_leases_frozen: bool,
    /// The clusters whose agents have recently sent their records directly.
    pub answering: BTreeSet<ClusterId>,
    /// The failures of each host in each cluster that has served it.
    pub recoveries: BTreeMap<GlobalHost, BTreeMap<ClusterId, Recovery>>,
}

impl HostEvidence {
    /// Records failures and recoveries in the result of [`Caller::rank_host`]. A cluster that has
    /// never served the host starts without a ramp-up.
    pub fn observe(&mut self, host: &GlobalHost, targets: &[HostTarget], now: UnixMillis) {
        let recoveries = self.recoveries.entry(host.clone()).or_default();
        recoveries.retain(|cluster, _| targets.iter().any(|it| it.cluster == *cluster));

        for target in targets {
            match target.state {
                HostState::Healthy | HostState::Recovering | HostState::Drained => {
                    let recovery = recoveries.entry(target.cluster.clone()).or_default();
                    *recovery = recovery.observe(true, now);
                }
                HostState::NotReady | HostState::Unreachable | HostState::NoAddress => {
                    if let Some(recovery) = recoveries.get_mut(&target.cluster) {
                        *recovery = recovery.observe(false, now);
                    }
                }
                HostState::Unconfirmed | HostState::NotGranted => {}
            }
        }
    }

    /// When the next step of any ramp-up begins.
    pub fn next_change_at(&self, inputs: &FailoverInputs, now: UnixMillis) -> Option<UnixMillis> {
        let recoveries = self.recoveries.values().flat_map(BTreeMap::values);

        recoveries
            .filter_map(|recovery| ramp_up(inputs).allowed_traffic(*recovery, now).1)
            .min()
    }
}

/// Global hosts follow the cluster-wide policy.
fn ramp_up(inputs: &FailoverInputs) -> RampUp {
    inputs
        .policies
        .get(&Scope::All)
        .map(|policy| policy.ramp_up)
        .unwrap_or_default()
}

/// Whether a cluster can serve a host, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostState {
    /// It can.
    Healthy,
    /// It can again, and its ramp-up has not started.
    Recovering,
    /// It could when its agent last reported, but nothing confirms that any more.
    Unconfirmed,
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
            Self::Recovering => "recovering",
            Self::Unconfirmed => "unconfirmed",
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
    pub fn rank_host(&self, host: &GlobalHost, evidence: &HostEvidence) -> Vec<HostTarget> {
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

            let ramp_up = self.host_ramp_up(host, &cluster.id, evidence);
            let state = match grant {
                None => HostState::NotGranted,
                Some(_) => self.host_state(cluster, &ingress, ramp_up, evidence),
            };

            let target = HostTarget {
                cluster: cluster.id.clone(),
                ingress,
                grant,
                state,
                share: 0,
            };
            let traffic = cluster.traffic.min(ramp_up);
            Some((self.host_order(cluster, grant), traffic, target))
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

    /// The traffic that the ramp-up of the cluster-wide policy allows after a failure.
    fn host_ramp_up(
        &self,
        host: &GlobalHost,
        cluster: &ClusterId,
        evidence: &HostEvidence,
    ) -> Traffic {
        let recovery = evidence
            .recoveries
            .get(host)
            .and_then(|all| all.get(cluster));

        ramp_up(self.inputs)
            .allowed_traffic(recovery.copied().unwrap_or_default(), self.now)
            .0
    }

    fn host_state(
        &self,
        cluster: &Cluster,
        ingress: &IngressHost,
        ramp_up: Traffic,
        evidence: &HostEvidence,
    ) -> HostState {
        let link = self.inputs.links.get(&cluster.id);
        let has_current_lease = cluster.lease.is_held() && !evidence.are_leases_frozen;
        let is_confirmed = cluster.id == *self.cluster
            || has_current_lease
            || evidence.answering.contains(&cluster.id);

        // A failed probe alone can be a fault of one link, while external clients still get
        // through.
        let is_lost =
            !is_confirmed && !link.map_or_else(|| cluster.lease.is_held(), Link::is_reachable);

        if !ingress.has_address() {
            HostState::NoAddress
        } else if is_lost {
            HostState::Unreachable
        } else if !ingress.is_ready {
            HostState::NotReady
        } else if cluster.traffic == Traffic::NONE {
            HostState::Drained
        } else if !is_confirmed {
            HostState::Unconfirmed
        } else if ramp_up == Traffic::NONE {
            HostState::Recovering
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
