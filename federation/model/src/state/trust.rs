//! CA rotations, revocations and removals of clusters.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::State;
use super::apply::Outcome;
use crate::audit::{Actor, Change};
use crate::bundle::Bundle;
use crate::cluster::Cluster;
use crate::export::Export;
use crate::ids::{ClusterId, InstanceId, Revision, SessionNumber, UnixMillis};
use crate::item::ItemKey;
use crate::operator_state::Subject;
use crate::rejection::{Rejection, check_limits};
use crate::revocation::{MAX_REVOKED, Revoked};
use crate::rotation::{Progress, Rotation, RotationTarget, Step};
use crate::trust_domain::TrustDomain;

/// A cluster that an operator removed. Certificates of its agents may still be valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedCluster {
    /// When it was removed. Certificates issued before are rejected.
    pub at: UnixMillis,
    /// Whether it joined again with a new token.
    #[serde(rename = "back")]
    pub rejoined: bool,
    /// The number of its last session, of which late commands may arrive.
    pub(super) session: SessionNumber,
}

impl State {
    /// Starts a CA rotation, or lets the present one skip the disconnected clusters `without`.
    pub(super) fn rotate(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        sequence: u64,
        without: &BTreeSet<ClusterId>,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let domain = self.domain_of(cluster)?;

        self.check_disconnected(without)?;

        if let Some(rotation) = self.rotations.get_mut(&domain) {
            if without.is_empty() {
                let trust_domain = domain;
                let step = rotation.progress.step.name().to_owned();
                return Err(Rejection::RotationUnderWay { trust_domain, step });
            }
            rotation.skipped.extend(without.iter().cloned());
            return Ok(());
        }

        // A command repeated after the end of the rotation must not start another one.
        let present = self
            .bundles
            .get(&domain)
            .map_or(0, |bundle| bundle.sequence);
        if present != sequence {
            return Err(Rejection::StaleBundle {
                trust_domain: domain,
                given: sequence,
                present,
            });
        }

        let rotation = Rotation::new(Step::Requested, self.revision, at, without.clone());
        self.rotations.insert(domain.clone(), rotation);
        changed.push(ItemKey::Bundle(domain));
        Ok(())
    }

    /// Lets the present rotation skip the disconnected clusters `without`.
    pub(super) fn skip_in_rotation(
        &mut self,
        cluster: &ClusterId,
        without: &BTreeSet<ClusterId>,
    ) -> Outcome {
        let trust_domain = self.domain_of(cluster)?;
        self.check_disconnected(without)?;

        let Some(rotation) = self.rotations.get_mut(&trust_domain) else {
            return Err(Rejection::NoRotation { trust_domain });
        };
        rotation.skipped.extend(without.iter().cloned());
        Ok(())
    }

    fn check_disconnected(&self, clusters: &BTreeSet<ClusterId>) -> Outcome {
        for id in clusters {
            let cluster = id.clone();
            match self.clusters.get(id) {
                None => return Err(Rejection::UnknownCluster { cluster }),
                Some(found) if found.lease.is_held() => {
                    return Err(Rejection::ClusterAlive { cluster });
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Aborts a rotation: the old CA stays.
    pub(super) fn abort_rotation(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let domain = self.domain_of(cluster)?;
        let Some(rotation) = self.rotations.get_mut(&domain) else {
            return Err(Rejection::NoRotation {
                trust_domain: domain,
            });
        };

        match rotation.progress {
            Progress {
                step: Step::Requested,
                ..
            } => {
                self.rotations.remove(&domain);
            }
            Progress {
                step: Step::Retiring | Step::Removed,
                ..
            } => {
                return Err(Rejection::RotationTooFar {
                    trust_domain: domain,
                });
            }
            // It was already aborted.
            Progress {
                target: RotationTarget::Old,
                ..
            } => return Ok(()),
            Progress {
                target: RotationTarget::New,
                ..
            } => {
                let aborted = Progress {
                    step: Step::Distributed,
                    target: RotationTarget::Old,
                };
                rotation.start_step(aborted, self.revision, at);
            }
        }

        changed.push(ItemKey::Bundle(domain));
        Ok(())
    }

    /// Records that a cluster's agent, gateways and proxies applied revision `applied`.
    pub(super) fn confirm_trust(
        &mut self,
        cluster: &ClusterId,
        instance: &InstanceId,
        applied: Revision,
    ) -> Outcome {
        self.check_lease(cluster, instance)?;
        for rotation in self
            .rotations
            .values_mut()
            .filter(|rotation| rotation.since <= applied)
        {
            rotation.confirmed.insert(cluster.clone());
        }

        Ok(())
    }

    /// Advances a rotation if the owner publishes the bundle that the present step requires.
    pub(super) fn advance_rotation_by_owner(&mut self, at: UnixMillis, bundle: &Bundle) {
        let domain = &bundle.trust_domain;
        let step = self
            .rotations
            .get(domain)
            .map(|rotation| rotation.progress.step);

        match (step, bundle.incoming) {
            (None | Some(Step::Requested | Step::Removed), Some(_)) => {
                let skipped = self
                    .rotations
                    .remove(domain)
                    .map(|rotation| rotation.skipped)
                    .unwrap_or_default();
                let rotation = Rotation {
                    old_revocations: self.revoked_certificates(domain),
                    ..Rotation::new(Step::Announced, self.revision, at, skipped)
                };
                self.rotations.insert(domain.clone(), rotation);
            }
            (Some(Step::Retiring), None) => {
                if let Some(rotation) = self.rotations.get_mut(domain) {
                    let removed = Progress {
                        step: Step::Removed,
                        ..rotation.progress
                    };
                    rotation.start_step(removed, self.revision, at);
                }
            }
            // The owner dropped one of its CAs early, which ends the rotation.
            (Some(Step::Announced | Step::Distributed | Step::Active), None) => {
                self.rotations.remove(domain);
            }
            (Some(_), Some(_)) | (None | Some(Step::Requested | Step::Removed), None) => {}
        }
    }

    /// Starts the next step of rotations that all clusters have confirmed. It runs after each log
    /// entry, because confirmations, removed clusters and expired leases can all complete a step.
    pub(super) fn advance_rotations(&mut self, at: UnixMillis, changed: &mut Vec<ItemKey>) {
        let ready = |rotation: &Rotation| {
            let by_owner = matches!(rotation.progress.step, Step::Requested | Step::Retiring);
            !by_owner && rotation.pending_clusters(&self.clusters).next().is_none()
        };

        let ready: Vec<TrustDomain> = self
            .rotations
            .iter()
            .filter(|(_, r)| ready(r))
            .map(|(domain, _)| domain.clone())
            .collect();

        for domain in ready {
            let Some(rotation) = self.rotations.get_mut(&domain) else {
                continue;
            };

            let change = match rotation.next() {
                Some(progress) => {
                    rotation.start_step(progress, self.revision, at);
                    let step = progress.step.name().to_owned();
                    Change::RotationAdvanced {
                        trust_domain: domain.clone(),
                        step,
                    }
                }
                None => {
                    self.finish_rotation(&domain, changed);
                    Change::RotationAdvanced {
                        trust_domain: domain.clone(),
                        step: "over".to_owned(),
                    }
                }
            };

            self.audit.record(self.revision, at, Actor::Servers, change);
            changed.push(ItemKey::Bundle(domain));
        }
    }

    fn revoked_certificates(&self, domain: &TrustDomain) -> BTreeSet<Revoked> {
        if !self.supports_ageing() {
            return BTreeSet::new();
        }

        let revoked = self.revoked.get(domain).into_iter().flatten();
        revoked
            .filter(|it| matches!(it, Revoked::Certificate(_)))
            .cloned()
            .collect()
    }

    /// Also forgets the revoked certificates of the old CA, which no cluster trusts any longer. A
    /// skipped cluster may still have connections that their revocation must close.
    fn finish_rotation(&mut self, domain: &TrustDomain, changed: &mut Vec<ItemKey>) {
        let Some(rotation) = self.rotations.remove(domain) else {
            return;
        };
        if rotation.progress.target == RotationTarget::Old || !rotation.skipped.is_empty() {
            return;
        }

        for what in rotation.old_revocations {
            // Lifting cannot fail.
            let _ = self.revoke(domain, &what, true, changed);
            self.record_subject(&Subject::Revocation(domain.clone(), what), self.now);
        }
    }

    /// Revokes an identity or certificate, or lifts the revocation.
    pub(super) fn revoke(
        &mut self,
        domain: &TrustDomain,
        what: &Revoked,
        lifted: bool,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let revoked = self.revoked.entry(domain.clone()).or_default();
        if !lifted && !revoked.contains(what) {
            check_limits(&[("revocations", revoked.len() + 1, MAX_REVOKED)])?;
        }

        let changes = if lifted {
            revoked.remove(what)
        } else {
            revoked.insert(what.clone())
        };

        if revoked.is_empty() {
            self.revoked.remove(domain);
        }

        // Report the change even if the trust domain has no cluster, to wake the tasks that verify
        // identities.
        if changes {
            changed.push(ItemKey::Bundle(domain.clone()));
        }

        Ok(())
    }

    /// Removes a cluster with all that its agent has published. VIPs stay assigned. Its drains and
    /// grants apply again if a cluster joins under its name.
    pub(super) fn remove_cluster(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        changed: &mut Vec<ItemKey>,
        before: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        let session = self.session_number(cluster);
        let registered = self.clusters.remove(cluster);
        let owner = self.owners.remove(cluster);
        if registered.is_none() && owner.is_none() {
            return Err(Rejection::UnknownCluster {
                cluster: cluster.clone(),
            });
        }

        self.sessions.remove(cluster);
        self.assigned_domains.remove(cluster);
        self.history.admitted.remove(cluster);
        if !self.supports_recovery() {
            self.drains.remove(cluster);
            self.partial_drains.remove(cluster);
        }
        self.gateway_drains.remove(cluster);
        self.failover_inputs.remove(cluster);
        self.removed_clusters.insert(
            cluster.clone(),
            RemovedCluster {
                at,
                rejoined: false,
                session,
            },
        );
        self.forget_oldest_removal();
        self.tokens.retain(|_, token| &token.cluster != cluster);
        let exported = self
            .exports
            .values()
            .filter_map(|exporters| exporters.get(cluster).cloned());
        let exported: Vec<Arc<Export>> = exported.collect();
        for export in exported {
            self.remove_export(cluster, &export.service, export.generation, changed, before)?;
        }
        if let Some(registered) = registered {
            self.remove_bundle(registered.trust_domain, changed);
        }
        changed.push(ItemKey::Cluster(cluster.clone()));
        Ok(())
    }

    /// Rejects commands from a removed cluster until it joins again.
    pub(super) fn check_membership(&self, cluster: &ClusterId) -> Outcome {
        match self.removed_clusters.get(cluster) {
            Some(removed) if !removed.rejoined => Err(Rejection::ClusterRemoved {
                cluster: cluster.clone(),
            }),
            _ => Ok(()),
        }
    }

    fn domain_of(&self, cluster: &ClusterId) -> Result<TrustDomain, Rejection> {
        let found: Option<&Cluster> = self.clusters.get(cluster);
        let unknown = || Rejection::UnknownCluster {
            cluster: cluster.clone(),
        };
        found
            .map(|found| found.trust_domain.clone())
            .ok_or_else(unknown)
    }
}
