//! Join tokens and the owners of clusters. A token admits a new cluster, or the owner of an
//! existing cluster. It admits another key only if an operator has allowed the replacement.

use std::collections::BTreeMap;

use super::{Outcome, State};
use crate::cluster::Lease;
use crate::ids::{ClusterId, UnixMillis};
use crate::item::ItemKey;
use crate::owner::Owner;
use crate::rejection::Rejection;
use crate::token::{Join, JoinToken, KeyHash, TokenHash};

/// The effect of an accepted join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinKind {
    /// The cluster gets its first owner.
    First,
    /// The cluster's agent repeats its join, or returns with a certificate that it can no longer
    /// renew.
    Reconnect,
    /// The cluster gets another owner.
    Replacement,
}

impl State {
    /// The owner of each cluster. A cluster that joined with release 0.3 or earlier has none until
    /// its agent connects.
    pub fn owners(&self) -> &BTreeMap<ClusterId, Owner> {
        &self.owners
    }

    /// The clusters that have redeemed a token, and that no agent has registered yet.
    pub fn unregistered_clusters(&self) -> impl Iterator<Item = &ClusterId> {
        self.owners
            .keys()
            .filter(|cluster| !self.clusters.contains_key(cluster))
    }

    /// Rejects a join with an invalid token, or for a cluster that has another owner.
    pub fn check_join(&self, join: &Join, now: UnixMillis) -> Outcome {
        self.classify_join(join, now).map(drop)
    }

    /// The owner to name in the certificate for an accepted join. It is never the owner of a later
    /// join.
    pub fn owner_after(&self, join: &Join) -> Owner {
        match (self.owners.get(&join.cluster), join.previous) {
            (Some(owner), _) if owner.key == join.key => *owner,
            (_, Some(previous)) => previous,
            (_, None) => Owner::implied_by(join.key),
        }
    }

    pub(super) fn classify_join(
        &self,
        join: &Join,
        now: UnixMillis,
    ) -> Result<JoinKind, Rejection> {
        if self.is_declared_join(join) {
            return self.classify_declared_join(join, now);
        }

        let token = self.valid_token(&join.hash, &join.cluster, join.key)?;
        let is_repeated = token.used_by.is_some();
        let is_owner = match self.owners.get(&join.cluster) {
            Some(owner) => owner.key == join.key || join.previous == Some(*owner),
            // Such a client has a certificate of the cluster already, and gains nothing.
            None if self.clusters.contains_key(&join.cluster) => {
                is_repeated || join.previous.is_some()
            }
            None => return Ok(JoinKind::First),
        };

        // A replaced agent must not get the cluster back by repeating its own join.
        if token.replaces_owner && !is_repeated {
            Ok(JoinKind::Replacement)
        } else if is_owner {
            Ok(JoinKind::Reconnect)
        } else {
            Err(Rejection::ClusterOwned {
                cluster: join.cluster.clone(),
            })
        }
    }

    fn valid_token(
        &self,
        hash: &TokenHash,
        cluster: &ClusterId,
        key: KeyHash,
    ) -> Result<&JoinToken, Rejection> {
        let token = self.tokens.get(hash).ok_or(Rejection::UnknownToken)?;
        if &token.cluster != cluster {
            return Err(Rejection::TokenForOtherCluster {
                cluster: token.cluster.clone(),
            });
        }

        if token.used_by.is_some_and(|used_by| used_by != key) {
            return Err(Rejection::TokenUsed);
        }
        if token.expires <= self.now {
            return Err(Rejection::TokenExpired { at: token.expires });
        }

        Ok(token)
    }

    pub(super) fn join_cluster(&mut self, join: &Join, changed: &mut Vec<ItemKey>) -> Outcome {
        let kind = self.classify_join(join, self.now)?;
        self.redeem_token(&join.hash, &join.cluster, join.key, changed)?;

        if kind == JoinKind::Replacement {
            self.evict_agent(&join.cluster, changed);
            // The replaced agent could otherwise return with it.
            self.end_credential(&join.cluster);
        }
        if kind != JoinKind::Reconnect {
            self.set_owner(
                &join.cluster,
                Owner {
                    key: join.key,
                    joined: self.revision,
                },
                changed,
            );
        }
        Ok(())
    }

    pub(super) fn redeem_token(
        &mut self,
        hash: &TokenHash,
        cluster: &ClusterId,
        key: KeyHash,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        self.valid_token(hash, cluster, key)?;

        // A repeated join must not undo a later assignment.
        if let Some(token) = self.tokens.get_mut(hash)
            && token.used_by.replace(key).is_none()
            && let Some(domain) = token.trust_domain.clone()
        {
            self.set_assigned_domain(cluster, domain);
        }

        self.admit(cluster, changed);
        Ok(())
    }

    /// Lets a cluster in, also after its removal.
    pub(super) fn admit(&mut self, cluster: &ClusterId, changed: &mut Vec<ItemKey>) {
        if self.supports_recovery() {
            self.history.admitted.insert(cluster.clone());
        }

        if let Some(removed) = self.removed_clusters.get_mut(cluster) {
            removed.rejoined = true;
            // Clusters see no difference yet, but this wakes the tasks that verify its
            // certificates.
            changed.push(ItemKey::Cluster(cluster.clone()));
        }
    }

    pub(super) fn adopt_cluster(
        &mut self,
        cluster: &ClusterId,
        owner: Owner,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        match self.owners.get(cluster) {
            None => self.set_owner(cluster, owner, changed),
            Some(present) if *present == owner => {}
            Some(_) => {
                return Err(Rejection::ClusterOwned {
                    cluster: cluster.clone(),
                });
            }
        }

        Ok(())
    }

    pub(super) fn set_owner(
        &mut self,
        cluster: &ClusterId,
        owner: Owner,
        changed: &mut Vec<ItemKey>,
    ) {
        self.owners.insert(cluster.clone(), owner);
        // Wakes the task that ends the streams of other certificates.
        changed.push(ItemKey::Cluster(cluster.clone()));
    }

    /// Ends the session, the lease and the CAs of the present agent. The cluster's exports, drains
    /// and grants stay.
    pub(super) fn evict_agent(&mut self, cluster: &ClusterId, changed: &mut Vec<ItemKey>) {
        if let Some(session) = self.sessions.get_mut(cluster) {
            session.number = session.number.next();
        }

        let Some(registered) = self.clusters.get_mut(cluster) else {
            return;
        };
        if registered.lease.is_held() {
            registered.lease = Lease::Expired { at: self.now };
        }

        // Watchers must not keep the CAs of the previous agent.
        if std::mem::take(&mut registered.awaits_agent) {
            changed.push(ItemKey::Cluster(cluster.clone()));
        }

        let domain = registered.trust_domain.clone();
        self.remove_bundle(domain, changed);
    }
}
