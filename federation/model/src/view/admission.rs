//! Applies the decisions of operators to an agent's view, whatever the source of its exports.

use std::collections::BTreeSet;

use super::FederationView;
use crate::export::Export;
use crate::ids::{ClusterId, Namespace, UnixMillis};
use crate::operator_state::{Decision, Decisions};

/// Where an agent has an export or a claim from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The servers have accepted it, perhaps before the latest decisions.
    Catalog,
    /// The agent of the exporter has sent it directly.
    Record,
}

/// Decides what the effective view of one cluster may contain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admission {
    pub viewer: ClusterId,
    /// The clusters whose agents are revoked.
    pub revoked_agents: BTreeSet<ClusterId>,
}

impl Admission {
    /// Whether `export` may be part of `view`.
    pub fn admits(&self, view: &FederationView, export: &Export, source: Source) -> bool {
        export.visible_to(&self.viewer)
            && self.may_publish(view, &export.cluster, &export.service.namespace, source)
    }

    /// Whether `cluster` is a member with the grant for `namespace`.
    pub fn may_publish(
        &self,
        view: &FederationView,
        cluster: &ClusterId,
        namespace: &Namespace,
        source: Source,
    ) -> bool {
        let is_granted = view
            .clusters
            .get(cluster)
            .is_some_and(|it| it.grant.allows(namespace));
        is_granted && self.trusts(cluster, source)
    }

    /// As at the servers, a revoked agent changes nothing, and what it has published before stays.
    pub fn trusts(&self, cluster: &ClusterId, source: Source) -> bool {
        source == Source::Catalog || !self.revoked_agents.contains(cluster)
    }
}

impl FederationView {
    /// Applies the removals, revocations, grants and drains that the servers have not sent yet.
    /// Only the servers add a cluster or a CA. Exports stay, for [`Admission`] to remove.
    pub fn apply_decisions(&mut self, later: &Decisions, viewer: &ClusterId, now: UnixMillis) {
        for dated in later.iter() {
            match &dated.decision {
                Decision::Member(member) => {
                    let is_removed = member.removal.is_some_and(|removal| !removal.rejoined);
                    if is_removed
                        && member.cluster != *viewer
                        && let Some(removed) = self.clusters.remove(&member.cluster)
                    {
                        self.bundles.remove(&removed.trust_domain);
                    }
                }
                Decision::Revocation {
                    trust_domain,
                    what,
                    is_lifted,
                } => {
                    let Some(bundle) = self.bundles.get_mut(trust_domain) else {
                        continue;
                    };
                    if *is_lifted {
                        bundle.revoked.remove(what);
                    } else {
                        bundle.revoked.insert(what.clone());
                    }
                }
                Decision::ClusterGrant { cluster, grant, .. } => {
                    if let Some(cluster) = self.clusters.get_mut(cluster) {
                        cluster.set_grant(grant.clone());
                    }
                }
                Decision::Drain {
                    cluster,
                    scope,
                    drain,
                } => {
                    if let Some(cluster) = self.clusters.get_mut(cluster) {
                        let scope = scope.revealed(self.exports.keys());
                        cluster.replace_drains([(scope, *drain)], now);
                    }
                }
                Decision::Relationship { .. }
                | Decision::GatewayDrains { .. }
                | Decision::Grant { .. } => {}
            }
        }
    }
}
