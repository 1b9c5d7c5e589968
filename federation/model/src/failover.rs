//! Failover: ranks the exporters of a service for one client cluster and divides its traffic among them. Used by the
//! agent's plan, `isthmus explain` and `isthmus failover simulate`.

mod candidate;
mod reason;
pub mod scenario;
mod share;

use std::num::NonZeroU16;

use self::candidate::{Candidate, Evaluator, assign_tiers};
pub use self::reason::RankReason;
pub use self::share::TOTAL_SHARE;
use self::share::{Offer, Rules, shares};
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
    /// Its id.
    pub cluster: &'a ClusterId,
    /// All clusters.
    pub clusters: &'a SharedMap<ClusterId, Cluster>,
    /// Its links and policies.
    pub inputs: &'a FailoverInputs,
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
    /// Its share of traffic in thousandths; the sum over all exporters is [`TOTAL_SHARE`] or zero. Exporters without a
    /// share are tried in the order of their tiers if all others are unreachable.
    pub share: u32,
    /// The reason for its tier.
    pub reason: RankReason,
    /// The paths to it that the policy allows, the one in use first. Empty for the client cluster itself.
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

impl Caller<'_> {
    /// Ranks the exporters that serve `port` of the merged import of `service`. Exporters whose port conflicts
    /// (KEP-1645) are left out. If TCP and UDP use the same number, the TCP port is used, because gateways support only
    /// TCP.
    pub fn rank(&self, view: &FederationView, service: &ServiceId, port: NonZeroU16) -> Ranking {
        let Some(exports) = view.exports.get(service) else { return Ranking::default() };
        let exports = || exports.values().map(AsRef::as_ref);
        let Some(import) = Import::merge(exports()) else { return Ranking::default() };
        let Some(port) = import_port(&import, port) else { return Ranking::default() };
        self.rank_port(service, exports(), port)
    }

    /// Like [`Self::rank`], for a port of an import that was merged from `exports`.
    pub fn rank_port<'e>(
        &self,
        service: &ServiceId,
        exports: impl IntoIterator<Item = &'e Export>,
        port: &ImportPort,
    ) -> Ranking {
        let (scope, policy) = self.inputs.policy(service).unzip();
        let evaluator = Evaluator::new(self, policy);
        let exports = exports.into_iter().filter(|export| port.clusters.contains(&export.cluster));
        let candidates: Vec<Candidate<'_>> = exports.map(|export| evaluator.evaluate(export)).collect();
        let next_change_at = candidates.iter().filter_map(|candidate| candidate.next_change_at).min();
        let candidates = assign_tiers(candidates);

        let healthy = candidates.iter().filter(|(_, candidate)| candidate.is_healthy()).count();
        let panic_mode = healthy < usize::from(evaluator.policy().min_clusters);
        let offer = |(tier, candidate): &(u8, Candidate<'_>)| {
            if panic_mode { candidate.offer_in_panic_mode() } else { candidate.offer(*tier) }
        };
        let offers: Vec<Offer> = candidates.iter().map(offer).collect();
        let shares = shares(&offers, Rules::of(evaluator.policy()));
        let exporters = candidates.into_iter().zip(shares).map(|((tier, candidate), share)| RankedExporter {
            cluster: candidate.export.cluster.clone(),
            tier,
            share,
            panic_mode: panic_mode && candidate.reason.is_last_resort(),
            reason: candidate.reason,
            paths: candidate.paths,
            round_trip: candidate.round_trip,
            ramp_up: candidate.ramp_up,
            lease_expired_at: candidate.lease_expired_at,
        });
        Ranking { exporters: exporters.collect(), policy: scope, next_change_at }
    }

    /// Whether drains and policies allow calls to `service` in `exporter`, regardless of its health.
    pub fn may_call(&self, service: &ServiceId, exporter: &ClusterId) -> bool {
        let cluster = self.clusters.get(exporter);
        let drained = cluster.is_some_and(|cluster| cluster.traffic == Traffic::NONE);
        let policy = self.inputs.policy(service).map(|(_, policy)| policy);
        let region = cluster.and_then(|cluster| cluster.region.as_ref());
        !drained && (exporter == self.cluster || Evaluator::new(self, policy).allows(region))
    }
}

fn import_port(import: &Import, port: NonZeroU16) -> Option<&ImportPort> {
    let of = |protocol| import.ports.iter().find(|p| p.port.port == port && p.port.protocol == protocol);
    of(Protocol::Tcp).or_else(|| of(Protocol::Udp))
}

#[cfg(test)]
mod tests;
