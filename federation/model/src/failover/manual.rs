//! Selects the exporters that a client cluster may use if an export fails over manually.
//!
//! An export changes only its own share. So until all exports have the annotation, or an operator
//! promotes a cluster, the exports without it keep their clients and fail over among themselves.

use super::candidate::Evaluator;
use super::{Caller, RankReason};
use crate::active_cluster::ActiveCluster;
use crate::export::Export;
use crate::ids::{ClusterId, ServiceId};

/// The exporters of a service for one client cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManualFailover<'e> {
    /// The cluster that the latest claim names.
    pub active: &'e ClusterId,
    /// Whether the clients follow the claim.
    pub follows_claim: bool,
    /// The exporters without the annotation that the clients may use.
    automatic: Vec<&'e ClusterId>,
}

impl ManualFailover<'_> {
    pub fn allows(&self, exporter: &ClusterId) -> bool {
        (self.follows_claim && exporter == self.active) || self.automatic.contains(&exporter)
    }

    /// Why the clients may not use `exporter`.
    pub(super) fn exclusion(&self, exporter: &ClusterId) -> Option<RankReason> {
        if self.allows(exporter) {
            None
        } else if exporter == self.active {
            Some(RankReason::Manual)
        } else {
            Some(RankReason::Standby {
                active: self.active.clone(),
            })
        }
    }
}

impl Caller<'_> {
    /// `None` if all `exports` of `service` fail over automatically.
    pub fn manual_failover<'e>(
        &self,
        service: &ServiceId,
        exports: &[&'e Export],
    ) -> Option<ManualFailover<'e>> {
        let claim = ActiveCluster::among(exports.iter().copied())?;
        let choose = |follows_claim, automatic: &[&'e Export]| ManualFailover {
            active: &claim.cluster,
            follows_claim,
            automatic: automatic.iter().map(|export| &export.cluster).collect(),
        };
        let (bound, mut automatic): (Vec<&Export>, Vec<&Export>) =
            exports.iter().partition(|export| claim.binds(export));

        if automatic.is_empty() || bound.iter().any(|it| it.cluster == *self.cluster) {
            return Some(choose(true, &[]));
        }

        let is_exporter = automatic.iter().any(|it| it.cluster == *self.cluster);
        let active = match bound.iter().find(|it| it.cluster == claim.cluster) {
            Some(active) if !is_exporter => *active,
            _ => return Some(choose(false, &automatic)),
        };

        // A later export takes no clients from a primary that already has a standby.
        automatic.retain(|export| {
            let older = bound.iter().filter(|it| it.first_seen < export.first_seen);
            older.count() < 2
        });

        // The clients of a cluster without an export belong to the exporters that it prefers.
        // Health does not count, so a failure moves no client to the other kind of export.
        let policy = self.inputs.policy(service).map(|(_, policy)| policy);
        let contenders = automatic.iter().copied().chain([active]);
        let preferred = Evaluator::new(self, policy).preferred(contenders);

        if preferred.iter().all(|it| **it == active.cluster) {
            return Some(choose(true, &[]));
        }
        Some(choose(preferred.contains(&&active.cluster), &automatic))
    }
}
