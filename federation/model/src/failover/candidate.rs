//! Evaluates exporters for one client cluster and groups them into tiers.

use std::borrow::Cow;

use super::share::Offer;
use super::{Caller, ManualFailover, RankReason};
use crate::capacity::Rate;
use crate::cluster::{Cluster, Lease};
use crate::connectivity::Path;
use crate::drain::Traffic;
use crate::export::Export;
use crate::ids::{ClusterId, Region, UnixMillis};
use crate::link::Link;
use crate::policy::{FailoverPolicy, Order};
use crate::recovery::Recovery;
use crate::round_trip::RoundTrip;

/// Round trips of one tier differ by at most 50 % and this many microseconds.
const TIER_TOLERANCE: u32 = 5_000;

/// Evaluates exporters by one policy.
#[derive(Debug)]
pub(super) struct Evaluator<'a> {
    caller: &'a Caller<'a>,
    region: Option<&'a Region>,
    policy: Cow<'a, FailoverPolicy>,
    manual: Option<ManualFailover<'a>>,
}

/// An evaluated exporter.
#[derive(Debug)]
pub(super) struct Candidate<'e> {
    pub(super) export: &'e Export,
    pub(super) reason: RankReason,
    pub(super) paths: Vec<Path>,
    pub(super) round_trip: Option<RoundTrip>,
    pub(super) lease_expired_at: Option<UnixMillis>,
    /// Traffic allowed by the ramp-up, and when it changes.
    pub(super) ramp_up: Traffic,
    pub(super) next_change_at: Option<UnixMillis>,
    /// Whether it is drained, but could serve if no other exporter can.
    is_reserve: bool,
    /// Traffic set by an operator.
    traffic: Traffic,
    weight: Option<u32>,
    limited: bool,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(caller: &'a Caller<'a>, policy: Option<&'a FailoverPolicy>) -> Self {
        let region = caller
            .clusters
            .get(caller.cluster)
            .and_then(|cluster| cluster.region.as_ref());

        let policy = policy.map_or_else(|| Cow::Owned(FailoverPolicy::default()), Cow::Borrowed);
        Self {
            caller,
            region,
            policy,
            manual: None,
        }
    }

    pub(super) fn with_manual_failover(self, manual: Option<ManualFailover<'a>>) -> Self {
        Self { manual, ..self }
    }

    /// The clusters that would form the first tier if all `exports` were healthy and not drained.
    pub(super) fn preferred<'e>(
        &self,
        exports: impl Iterator<Item = &'e Export>,
    ) -> Vec<&'e ClusterId> {
        let mut candidates = Vec::new();
        for export in exports {
            let cluster = self.caller.clusters.get(&export.cluster);
            let region = cluster.and_then(|cluster| cluster.region.as_ref());
            if self.policy.allows(&export.cluster, region) {
                candidates.push(Candidate {
                    reason: self.preference(export, cluster),
                    ..self.evaluate(export)
                });
            }
        }

        let tiers = assign_tiers(candidates).into_iter();
        tiers
            .filter(|(tier, _)| *tier == 0)
            .map(|(_, candidate)| &candidate.export.cluster)
            .collect()
    }

    pub(super) fn policy(&self) -> &FailoverPolicy {
        &self.policy
    }

    pub(super) fn evaluate<'e>(&self, export: &'e Export) -> Candidate<'e> {
        let id = &export.cluster;
        let cluster = self.caller.clusters.get(id);
        let local = id == self.caller.cluster;

        let link = if local {
            None
        } else {
            self.caller.inputs.links.get(id)
        };

        let lease = if local {
            None
        } else {
            cluster.map(|cluster| &cluster.lease)
        };

        let (ramp_up, next_change_at) = self.ramp_up([
            export.recovery,
            link.map(|link| link.recovery).unwrap_or_default(),
        ]);
        let paths = match cluster {
            Some(exporter) if !local => self.paths(exporter, link),
            _ => Vec::new(),
        };

        let traffic = cluster
            .map(|cluster| cluster.traffic_of(&export.service))
            .unwrap_or_default();
        let mut reason = self.reason(export, cluster, link, &paths, ramp_up);
        let mut is_reserve = false;

        let has_no_endpoints = matches!(
            reason,
            RankReason::NotReady { .. } | RankReason::Standby { .. } | RankReason::Manual
        );
        if traffic == Traffic::NONE && !has_no_endpoints {
            let is_fenced = cluster.is_some_and(|cluster| cluster.is_fenced(&export.service));
            is_reserve = !is_fenced
                && (reason.can_serve() || matches!(reason, RankReason::Terminating { .. }));
            reason = RankReason::Drained;
        }

        Candidate {
            export,
            reason,
            is_reserve,
            paths,
            round_trip: link
                .and_then(|link| link.round_trip)
                .map(|percentiles| percentiles.p50),
            lease_expired_at: match lease {
                Some(Lease::Expired { at }) if link.is_some_and(Link::is_reachable) => Some(*at),
                _ => None,
            },
            ramp_up,
            next_change_at,
            traffic,
            weight: self.policy.order.weight(id).filter(|weight| *weight > 0),
            limited: !local,
        }
    }

    /// The paths that the policy allows, the one in use first. Drained relays come after the
    /// others.
    fn paths(&self, exporter: &Cluster, link: Option<&Link>) -> Vec<Path> {
        let clusters = self.caller.clusters;
        let mut paths = match clusters.get(self.caller.cluster) {
            Some(caller) => exporter.paths_from(caller, clusters),
            None => Vec::from_iter((!exporter.has_no_inbound()).then_some(Path::Direct)),
        };
        let relay = |path: &Path| clusters.get(path.relay()?);
        paths.retain(|path| {
            relay(path).is_none_or(|relay| self.policy.allows(&relay.id, relay.region.as_ref()))
        });

        paths.sort_by_key(|path| {
            let position =
                |relay: &Cluster| link?.relays.iter().position(|working| *working == relay.id);
            let has_failed = link.is_some_and(|link| !link.may_use(path));
            (
                has_failed,
                relay(path).map(|relay| (relay.traffic == Traffic::NONE, position(relay))),
            )
        });

        paths
    }

    /// The lower traffic of the two ramp-ups, and when the next step of either begins.
    fn ramp_up(&self, recoveries: [Recovery; 2]) -> (Traffic, Option<UnixMillis>) {
        let allowed = recoveries.map(|recovery| {
            self.policy
                .ramp_up
                .allowed_traffic(recovery, self.caller.now)
        });

        let traffic = allowed
            .iter()
            .map(|(traffic, _)| *traffic)
            .min()
            .unwrap_or_default();
        (traffic, allowed.iter().filter_map(|(_, next)| *next).min())
    }

    /// The reason for its tier, apart from drains.
    fn reason(
        &self,
        export: &Export,
        cluster: Option<&Cluster>,
        link: Option<&Link>,
        paths: &[Path],
        ramp_up: Traffic,
    ) -> RankReason {
        let id = &export.cluster;
        let ready = export.ready();

        if let Some(reason) = self.manual.as_ref().and_then(|it| it.exclusion(id)) {
            return reason;
        }
        if ready == 0 {
            return RankReason::NotReady {
                total: export.total(),
            };
        }

        let local = id == self.caller.cluster;
        if !local {
            let Some(cluster) = cluster else {
                return RankReason::UnknownCluster;
            };

            if self.policy.excluded_clusters.contains(id) {
                return RankReason::Excluded;
            }
            if !self.policy.allows(id, cluster.region.as_ref()) {
                return RankReason::NotAllowed {
                    region: cluster.region.clone(),
                };
            }

            if !paths
                .first()
                .is_some_and(|path| link.is_none_or(|link| link.may_use(path)))
            {
                return RankReason::NoPath { ready };
            }

            match (link.map(|link| link.recovery), &cluster.lease) {
                (Some(Recovery::Down { since }), _) => {
                    return RankReason::Unreachable { since, ready };
                }
                (None, Lease::Expired { at }) if !export.is_terminating => {
                    return RankReason::LeaseExpired { at: *at, ready };
                }
                _ => {}
            }
        }

        if export.is_terminating {
            return RankReason::Terminating { serving: ready };
        }

        if ramp_up == Traffic::NONE {
            return RankReason::Recovering { ready };
        }

        if link.is_some_and(|link| link.is_lossy) {
            return RankReason::Lossy { ready };
        }

        self.preference(export, cluster)
    }

    /// The reason for the tier of a healthy exporter.
    fn preference(&self, export: &Export, cluster: Option<&Cluster>) -> RankReason {
        let id = &export.cluster;
        let ready = export.ready();
        let local = id == self.caller.cluster;

        match self.policy.order.weight(id) {
            Some(weight @ 1..) => return RankReason::Weighted { weight, ready },
            None if local => return RankReason::Local { ready },
            Some(0) | None => {}
        }

        match &self.policy.order {
            Order::Clusters(clusters) if clusters.contains(id) => {
                let before = clusters.iter().take_while(|listed| *listed != id).count();
                RankReason::Listed {
                    place: u32::try_from(before).unwrap_or(u32::MAX).saturating_add(1),
                    ready,
                }
            }
            Order::Latency => RankReason::Nearest { ready },
            Order::Region | Order::Clusters(_) | Order::Weights(_) => {
                match cluster.and_then(|cluster| cluster.region.as_ref()) {
                    Some(region) if self.region == Some(region) => RankReason::SameRegion {
                        region: region.clone(),
                        ready,
                    },
                    region => RankReason::OtherRegion {
                        region: region.cloned(),
                        ready,
                    },
                }
            }
        }
    }
}

impl Candidate<'_> {
    /// Whether it is healthy and may get traffic.
    pub(super) fn is_healthy(&self) -> bool {
        self.reason.ready_endpoints().is_some() && !self.reason.is_last_resort()
    }

    /// Whether it has ready pods that clients may use.
    pub(super) fn has_ready_pods(&self) -> bool {
        self.reason.can_serve() || matches!(self.reason, RankReason::DrainedLastResort { .. })
    }

    /// The part of its declared capacity that drains leave.
    pub(super) fn capacity(&self) -> Option<Rate> {
        Some(
            self.export
                .total_capacity()?
                .scale(self.traffic.get().into(), 100),
        )
    }

    /// Its offer in panic mode: all exporters are in one tier.
    pub(super) fn offer_in_panic_mode(&self) -> Offer {
        Offer {
            tier: 0,
            weight: None,
            traffic: self.traffic,
            last_resort: false,
            ..self.offer(0)
        }
    }

    /// Its offer in `tier`.
    pub(super) fn offer(&self, tier: u8) -> Offer {
        let last_resort = self.reason.is_last_resort();
        Offer {
            tier,
            ready: match self.reason {
                RankReason::NoPath { .. } => 0,
                _ => self.reason.ready_endpoints().unwrap_or(0),
            },
            total: self.export.total(),
            weight: self.weight,
            // A last resort is used without a ramp-up.
            traffic: if last_resort {
                self.traffic
            } else {
                self.traffic.min(self.ramp_up)
            },
            last_resort,
            limited: self.limited,
        }
    }
}

/// Ends the drains without a fence if no other exporter can serve. Until then, proxies do not know
/// the drained exporters, so that a single failed connection does not reach them.
pub(super) fn use_last_resort(candidates: &mut [Candidate<'_>]) {
    if candidates
        .iter()
        .any(|candidate| candidate.reason.can_serve())
    {
        return;
    }

    for candidate in candidates.iter_mut().filter(|it| it.is_reserve) {
        let ready = candidate.export.ready();
        candidate.reason = if candidate.export.is_terminating {
            RankReason::Terminating { serving: ready }
        } else {
            RankReason::DrainedLastResort { ready }
        };
        candidate.traffic = Traffic::ALL;
    }
}

/// Assigns tiers, sorted by tier and cluster. Exporters of the same rank share a tier if their
/// round trips are similar; those without a measurement come last.
pub(super) fn assign_tiers(mut candidates: Vec<Candidate<'_>>) -> Vec<(u8, Candidate<'_>)> {
    let micros =
        |candidate: &Candidate<'_>| candidate.round_trip.map_or(u32::MAX, RoundTrip::micros);
    candidates.sort_by_key(|candidate| (candidate.reason.rank(), micros(candidate)));
    let mut tier = 0_u8;
    let mut first: Option<((u8, u32), u32)> = None;
    let mut tiers: Vec<(u8, Candidate<'_>)> = Vec::with_capacity(candidates.len());

    for candidate in candidates {
        let rank = candidate.reason.rank();
        let round_trip = micros(&candidate);

        // Latency is ignored where the policy sets the order, and for exporters without traffic.
        let by_latency = matches!(
            candidate.reason,
            RankReason::Nearest { .. }
                | RankReason::SameRegion { .. }
                | RankReason::OtherRegion { .. }
                | RankReason::Lossy { .. }
                | RankReason::DrainedLastResort { .. }
                | RankReason::Recovering { .. }
        );

        let same_tier = first.is_some_and(|(first_rank, nearest)| {
            let limit = nearest
                .saturating_add(nearest / 2)
                .saturating_add(TIER_TOLERANCE);
            first_rank == rank && (!by_latency || round_trip <= limit)
        });

        if !same_tier {
            tier = if first.is_some() {
                tier.saturating_add(1)
            } else {
                0
            };
            first = Some((rank, round_trip));
        }

        tiers.push((tier, candidate));
    }

    tiers.sort_by(|(a, x), (b, y)| (a, &x.export.cluster).cmp(&(b, &y.export.cluster)));
    tiers
}
