//! Failover: ranks the exporters of a service for one client cluster and divides its traffic among
//! them. Used by the agent's plan, `isthmus explain`, `isthmus failover simulate`, the check of a
//! drain and the answers for global hosts.
//!
//! Reading order: `manual` → `candidate` (tiers) → `share` → `spill` (capacities) → [`routing`]
//! (all client clusters) → [`scenario`] → `guard` → `hosts`.

mod candidate;
mod guard;
mod hosts;
mod manual;
mod reason;
pub mod routing;
pub mod scenario;
mod share;
mod spill;

use std::num::NonZeroU16;

use self::candidate::{Candidate, Evaluator, assign_tiers, use_last_resort};
pub use self::guard::Stranded;
pub use self::hosts::{HostEvidence, HostState, HostTarget, global_hosts};
pub use self::manual::ManualFailover;
pub use self::reason::RankReason;
pub use self::routing::Routing;
pub use self::share::TOTAL_SHARE;
use self::share::{Offer, Rules, shares};
use self::spill::Limit;
use crate::capacity::{ClientLoads, Utilization};
use crate::cluster::Cluster;
use crate::connectivity::Path;
use crate::drain::Traffic;
use crate::export::{Export, Protocol};
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, ServiceId, UnixMillis};
use crate::import::{Import, ImportPort};
use crate::policy::Scope;
use crate::round_trip::RoundTrip;
use crate::shared_map::SharedMap;
use crate::view::FederationView;

/// The client cluster, and the data by which it chooses exporters.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    pub cluster: &'a ClusterId,
    /// All clusters.
    pub clusters: &'a SharedMap<ClusterId, Cluster>,
    /// Its links and policies.
    pub inputs: &'a FailoverInputs,
    /// Its load on the services that declare a capacity. Other services do not spill over.
    pub loads: &'a ClientLoads,
    /// The present time.
    pub now: UnixMillis,
}

/// The exporters of one port, sorted by tier and cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranking {
    /// All exporters, also those without traffic.
    pub exporters: Vec<RankedExporter>,
    /// The scope of the policy used; absent if the default policy was used.
    pub policy: Option<Scope>,
    /// Whether the clients follow the claim of a manual failover.
    pub is_manual: bool,
    /// When the next ramp-up step changes this ranking.
    pub next_change_at: Option<UnixMillis>,
}

/// An exporter with its rank and its share of traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RankedExporter {
    /// The exporting cluster.
    pub cluster: ClusterId,
    /// The tier: zero is tried first, and there are no gaps.
    pub tier: u8,
    /// Its share of traffic in thousandths; the sum over all exporters is [`TOTAL_SHARE`] or zero.
    /// Exporters without a share are tried in the order of their tiers if all others are
    /// unreachable.
    pub share: u32,
    /// The share that it would have if no exporter declared a capacity.
    pub preferred_share: u32,
    /// The reason for its tier.
    pub reason: RankReason,
    /// The paths to it that the policy allows, the one in use first. Empty for the client cluster
    /// itself.
    pub paths: Vec<Path>,
    /// The median round trip to its gateways, if measured.
    pub round_trip: Option<RoundTrip>,
    /// Traffic allowed by its ramp-up after a recovery.
    pub ramp_up: Traffic,
    /// Whether it is used only because fewer clusters than the policy's `min_clusters` are healthy.
    pub panic_mode: bool,
    /// When its lease expired, if its gateways are still reachable.
    pub lease_expired_at: Option<UnixMillis>,
}

/// The exporters of one port before the traffic is divided. Both lists have the same order.
struct Evaluation<'e> {
    candidates: Vec<(u8, Candidate<'e>)>,
    offers: Vec<Offer>,
    rules: Rules,
    scope: Option<Scope>,
    panic_mode: bool,
    is_manual: bool,
}

impl Ranking {
    /// Whether a capacity changes any share.
    pub fn spills_over(&self) -> bool {
        self.exporters
            .iter()
            .any(|exporter| exporter.share != exporter.preferred_share)
    }
}

impl Caller<'_> {
    /// Ranks the exporters that serve `port` of the merged import of `service`. Exporters whose
    /// port conflicts (KEP-1645) are left out. If TCP and UDP use the same number, the TCP port is
    /// used, because gateways support only TCP.
    pub fn rank(&self, view: &FederationView, service: &ServiceId, port: NonZeroU16) -> Ranking {
        let Some(exports) = view.exports.get(service) else {
            return Ranking::default();
        };

        let exports = || exports.values().map(AsRef::as_ref);
        let Some(import) = Import::merge(exports()) else {
            return Ranking::default();
        };

        let Some(port) = import_port(&import, port) else {
            return Ranking::default();
        };

        self.rank_port(service, exports(), port)
    }

    /// Like [`Self::rank`], for a port of an import that was merged from `exports`.
    pub fn rank_port<'e>(
        &self,
        service: &ServiceId,
        exports: impl IntoIterator<Item = &'e Export>,
        port: &ImportPort,
    ) -> Ranking {
        let Evaluation {
            candidates,
            offers,
            rules,
            scope,
            panic_mode,
            is_manual,
        } = self.evaluate(service, exports, port);
        let next_change_at = candidates
            .iter()
            .filter_map(|(_, candidate)| candidate.next_change_at)
            .min();
        let preferred = shares(&offers, rules);
        let spilled = self.spilled_shares(service, &candidates, &offers, rules);
        let shares = spilled
            .unwrap_or_else(|| preferred.clone())
            .into_iter()
            .zip(preferred);

        let mut exporters = Vec::with_capacity(candidates.len());
        for ((tier, candidate), (share, preferred_share)) in candidates.into_iter().zip(shares) {
            exporters.push(RankedExporter {
                cluster: candidate.export.cluster.clone(),
                tier,
                share,
                preferred_share,
                panic_mode: panic_mode && candidate.reason.is_last_resort(),
                reason: candidate.reason,
                paths: candidate.paths,
                round_trip: candidate.round_trip,
                ramp_up: candidate.ramp_up,
                lease_expired_at: candidate.lease_expired_at,
            });
        }

        Ranking {
            exporters,
            policy: scope,
            is_manual,
            next_change_at,
        }
    }

    /// Returns the shares within the declared capacities, or `None` if the preferred shares apply.
    fn spilled_shares(
        &self,
        service: &ServiceId,
        candidates: &[(u8, Candidate<'_>)],
        offers: &[Offer],
        rules: Rules,
    ) -> Option<Vec<u32>> {
        let load = self.loads.get(service)?;

        // Shares that follow the load would move the clients of a service with session affinity.
        if is_sticky(candidates.iter().map(|(_, candidate)| candidate.export)) {
            return None;
        }

        let mut limits = Vec::with_capacity(candidates.len());
        for (_, candidate) in candidates {
            let exporter = &candidate.export.cluster;
            let mut room = load
                .room
                .get(exporter)
                .copied()
                .unwrap_or(Utilization::TARGET);
            // Local clients come first, also before the servers have told the other clusters.
            if exporter == self.cluster {
                room = room.max(Utilization::TARGET);
            }

            limits.push(
                candidate
                    .capacity()
                    .map(|capacity| Limit { capacity, room }),
            );
        }

        spill::spill_over(load.demand, offers, rules, &limits)
    }

    fn evaluate<'e>(
        &self,
        service: &ServiceId,
        exports: impl IntoIterator<Item = &'e Export>,
        port: &ImportPort,
    ) -> Evaluation<'e> {
        let (scope, policy) = self.inputs.policy(service).unzip();
        let exports = Vec::from_iter(exports);
        let manual = self.manual_failover(service, &exports);
        let is_manual = manual.as_ref().is_some_and(|it| it.follows_claim);
        let evaluator = Evaluator::new(self, policy).with_manual_failover(manual);

        let mut candidates: Vec<_> = exports
            .iter()
            .filter(|export| port.clusters.contains(&export.cluster))
            .map(|export| evaluator.evaluate(export))
            .collect();
        use_last_resort(&mut candidates);
        let candidates = assign_tiers(candidates);

        let healthy = candidates
            .iter()
            .filter(|(_, candidate)| candidate.is_healthy())
            .count();
        let panic_mode = healthy < usize::from(evaluator.policy().min_clusters);

        let has_ready_pods = candidates.iter().any(|(_, it)| it.has_ready_pods());

        let mut offers = Vec::with_capacity(candidates.len());
        for (tier, candidate) in &candidates {
            let mut offer = if panic_mode {
                candidate.offer_in_panic_mode()
            } else {
                candidate.offer(*tier)
            };

            // Other last resorts also get a share in panic mode, and beside a ramp-up or a drain.
            if has_ready_pods && candidate.export.is_terminating {
                offer.traffic = Traffic::NONE;
            }
            offers.push(offer);
        }

        Evaluation {
            candidates,
            offers,
            rules: Rules::of(evaluator.policy()),
            scope,
            panic_mode,
            is_manual,
        }
    }

    /// Whether drains and policies allow calls to `service` in `exporter`, regardless of its
    /// health.
    pub fn may_call(&self, service: &ServiceId, exporter: &ClusterId) -> bool {
        let cluster = self.clusters.get(exporter);
        let drained = cluster.is_some_and(|cluster| cluster.traffic_of(service) == Traffic::NONE);
        !drained && self.policy_allows(service, exporter)
    }

    /// Whether the policy of `service` allows the region of `exporter`.
    pub fn policy_allows(&self, service: &ServiceId, exporter: &ClusterId) -> bool {
        let cluster = self.clusters.get(exporter);
        let policy = self.inputs.policy(service).map(|(_, policy)| policy);
        let region = cluster.and_then(|cluster| cluster.region.as_ref());
        exporter == self.cluster || policy.is_none_or(|policy| policy.allows(exporter, region))
    }
}

/// Whether the import has session affinity. The oldest export decides, so that another export cannot
/// turn the spill-over of all exporters off.
pub fn is_sticky<'e>(exports: impl IntoIterator<Item = &'e Export>) -> bool {
    exports
        .into_iter()
        .min_by_key(|export| (export.first_seen, &export.cluster))
        .is_some_and(|oldest| oldest.session_affinity.is_client_ip())
}

fn import_port(import: &Import, port: NonZeroU16) -> Option<&ImportPort> {
    let find = |protocol| {
        import
            .ports
            .iter()
            .find(|p| p.port.port == port && p.port.protocol == protocol)
    };
    find(Protocol::Tcp).or_else(|| find(Protocol::Udp))
}

#[cfg(test)]
mod tests;
