//! Joins with a declared credential. It admits one cluster, and replaces that cluster's agent only
//! when the cluster is gone. A removal or revocation ends it for good.

use std::sync::Arc;

use super::owners::JoinKind;
use super::{Outcome, State};
use crate::cluster::{Cluster, Lease};
use crate::command::Command;
use crate::declaration::{DeclaredJoin, DeclaredState};
use crate::export::Export;
use crate::ids::{ClusterId, UnixMillis};
use crate::item::ItemKey;
use crate::operator_state::Subject;
use crate::owner::Owner;
use crate::rejection::Rejection;
use crate::token::Join;

/// A silent cluster is gone after this time, if another cluster has lost its link to it.
pub const GONE_MILLIS: u64 = 30_000;
/// The same if no connected cluster measures that link. The servers themselves may be cut off.
pub const GONE_WITHOUT_WITNESS_MILLIS: u64 = 120_000;

impl State {
    /// Whether `join` uses a declared credential instead of a join token.
    pub fn is_declared_join(&self, join: &Join) -> bool {
        self.declared.cluster_of(&join.hash).is_some()
    }

    /// Whether an agent has confirmed this catalog, or no agent could. After a restore, a catalog
    /// can lack removals until the first agent has returned its copy of the operator state.
    pub fn is_confirmed_by_agents(&self, except: Option<&ClusterId>, now: UnixMillis) -> bool {
        let mut others = self
            .clusters()
            .filter(|it| Some(&it.id) != except)
            .peekable();
        others.peek().is_none() || others.any(|it| is_connected(it, now) && !it.awaits_agent)
    }

    pub(super) fn classify_declared_join(
        &self,
        join: &Join,
        now: UnixMillis,
    ) -> Result<JoinKind, Rejection> {
        let cluster = self.declared.cluster_of(&join.hash);
        let cluster = cluster.ok_or(Rejection::UnknownToken)?.clone();
        if cluster != join.cluster {
            return Err(Rejection::TokenForOtherCluster { cluster });
        }
        if self.declared.has_ended(&join.hash) {
            return Err(Rejection::CredentialEnded { cluster });
        }

        match self.owners.get(&cluster) {
            Some(owner) if owner.key == join.key || join.previous == Some(*owner) => {
                return Ok(JoinKind::Reconnect);
            }
            None if !self.clusters.contains_key(&cluster) => return Ok(JoinKind::First),
            // The cluster has joined with release 0.3 or earlier.
            None if join.previous.is_some() => return Ok(JoinKind::Reconnect),
            _ => {}
        }

        let member = self.declared.member(&cluster);
        if !member.is_some_and(|member| member.may_replace) {
            return Err(Rejection::ClusterOwned { cluster });
        }
        self.check_gone(&cluster, now)?;
        Ok(JoinKind::Replacement)
    }

    /// Rejects the replacement of a cluster that may still run.
    fn check_gone(&self, cluster: &ClusterId, now: UnixMillis) -> Outcome {
        let not_gone = |reason: String| Rejection::ClusterNotGone {
            cluster: cluster.clone(),
            reason,
        };

        let mut required_ms = GONE_WITHOUT_WITNESS_MILLIS;
        for witness in self.clusters().filter(|it| is_connected(it, now)) {
            if witness.id == *cluster {
                return Err(not_gone("its agent is connected".to_owned()));
            }

            let inputs = self.failover_inputs.get(&witness.id);
            match inputs.and_then(|inputs| inputs.links.get(cluster)) {
                Some(link) if link.is_reachable() => {
                    return Err(not_gone(format!("{} reaches its gateways", witness.id)));
                }
                Some(_) if !witness.awaits_agent => required_ms = GONE_MILLIS,
                _ => {}
            }
        }

        let silent_ms = now.since(self.last_sign_of(cluster));
        if silent_ms < required_ms {
            let seconds = required_ms / 1_000;
            return Err(not_gone(format!(
                "its agent has been silent for less than {seconds} s"
            )));
        }
        Ok(())
    }

    /// The end of the cluster's lease, or its last join. A new agent has no lease until it registers.
    fn last_sign_of(&self, cluster: &ClusterId) -> UnixMillis {
        let lease_end = self.cluster(cluster).map(|it| match it.lease {
            Lease::Held { until, .. } => until,
            Lease::Expired { at } => at,
        });
        let membership = self.decisions.get(&Subject::Member(cluster.clone()));

        let last = lease_end.max(membership.map(|dated| dated.at));
        last.unwrap_or_default()
    }

    pub(super) fn join_declared(&mut self, join: &Join, changed: &mut Vec<ItemKey>) -> Outcome {
        let kind = self.classify_declared_join(join, self.now)?;
        let cluster = &join.cluster;
        self.admit(cluster, changed);
        if kind == JoinKind::Reconnect {
            return Ok(());
        }

        // Read first, because the right to grant roles ends with the previous owner.
        let mut grant = self.grant_of(cluster);
        let member = self.declared.member(cluster).cloned().unwrap_or_default();
        if kind == JoinKind::First {
            grant.logins = member.logins;
            if let Some(domain) = member.trust_domain {
                self.set_assigned_domain(cluster, domain);
            }
        } else {
            self.evict_agent(cluster, changed);
        }

        let owner = Owner {
            key: join.key,
            joined: self.revision,
        };
        self.set_owner(cluster, owner, changed);
        if grant.logins.is_some() {
            self.record_grant(cluster, grant);
        }

        let credential = join.hash;
        let joins = &mut Arc::make_mut(&mut self.declared).joins;
        joins.insert(cluster.clone(), DeclaredJoin { credential, owner });
        Ok(())
    }

    /// Ends the credential of a cluster that the accepted `command` has removed or revoked.
    pub(super) fn end_credential_after(&mut self, command: &Command) {
        let Some(declaration) = self.declared.applied() else {
            return;
        };

        let cluster = match command {
            Command::RemoveCluster { cluster, .. } => Some(cluster.clone()),
            Command::Revoke {
                what,
                lifted: false,
                ..
            } => what.agent_of(&declaration.clusterset),
            _ => None,
        };
        if let Some(cluster) = cluster {
            self.end_credential(&cluster);
        }
    }

    /// Ends the declared credential of `cluster`, and the credential with which it has joined.
    pub(super) fn end_credential(&mut self, cluster: &ClusterId) {
        let listed = self.declared.member(cluster).and_then(|it| it.credential);
        let used = self.declared.joins.get(cluster).map(|it| it.credential);

        for credential in listed.into_iter().chain(used) {
            Arc::make_mut(&mut self.declared).ended.insert(credential);
        }
        if used.is_some() && !self.owners.contains_key(cluster) {
            Arc::make_mut(&mut self.declared).joins.remove(cluster);
        }
    }

    /// Takes the later declaration and the ended credentials of an agent's copy. Grants are not
    /// applied again, because the copy also has the decisions about them.
    pub(super) fn merge_declared(
        &mut self,
        saved: &DeclaredState,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        // These clusters have joined the restored catalog with a credential that had ended.
        let mut intruders = Vec::new();
        for (cluster, join) in &self.declared.joins {
            if saved.has_ended(&join.credential)
                && !self.declared.has_ended(&join.credential)
                && saved.joins.get(cluster) != Some(join)
                && self.owners.get(cluster) == Some(&join.owner)
            {
                intruders.push(cluster.clone());
            }
        }
        for cluster in &intruders {
            self.remove_declared(cluster, changed, previous_exports);
        }

        let own = Arc::make_mut(&mut self.declared);
        own.ended.extend(&saved.ended);
        if saved.generation() > own.generation() {
            own.applied.clone_from(&saved.applied);
        }
    }
}

/// A restored catalog has leases that count as held until the leader expires them.
fn is_connected(cluster: &Cluster, now: UnixMillis) -> bool {
    matches!(cluster.lease, Lease::Held { until, .. } if until > now)
}
