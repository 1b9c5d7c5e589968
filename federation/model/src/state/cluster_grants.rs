//! Stores and enforces the grants of clusters. A grant can precede the join of its cluster, and its
//! limits outlast a removal.

use std::sync::Arc;

use super::State;
use super::apply::Outcome;
use crate::cluster_grant::{ClusterGrant, GrantUpdate, MAX_PATTERNS};
use crate::export::Export;
use crate::ids::{ClusterId, UnixMillis};
use crate::item::ItemKey;
use crate::operator_state::{Decision, Subject};
use crate::rejection::{Rejection, check_limits};
use crate::user::User;

impl State {
    /// The grant of `cluster`. The right to grant roles ends when the cluster is removed or gets
    /// another agent, so that a join token never leads to a role.
    pub fn grant_of(&self, cluster: &ClusterId) -> ClusterGrant {
        let recorded = self.decisions.get(&Subject::ClusterGrant(cluster.clone()));
        let Some(Decision::ClusterGrant { grant, owner, .. }) = recorded.map(|it| &it.decision)
        else {
            return ClusterGrant::default();
        };

        let mut grant = grant.clone();
        if owner.as_ref() != self.owners.get(cluster) {
            grant.logins = None;
        }
        grant
    }

    /// When the grant of `cluster` was last set. It also differs after a change that was undone.
    pub fn granted_at(&self, cluster: &ClusterId) -> Option<UnixMillis> {
        Some(
            self.decisions
                .get(&Subject::ClusterGrant(cluster.clone()))?
                .at,
        )
    }

    /// Whether the cluster through which `user` has logged in may still grant the user's role.
    pub fn allows_login(&self, user: &User) -> bool {
        let Some(login) = &user.login else {
            return true;
        };

        self.owners.get(&login.cluster) == Some(&login.owner)
            && self.grant_of(&login.cluster).logins >= Some(user.role)
    }

    pub(super) fn check_grant(&self, export: &Export) -> Outcome {
        let cluster = self.clusters.get(&export.cluster);
        if cluster.is_none_or(|cluster| cluster.grant.allows(&export.service.namespace)) {
            return Ok(());
        }

        Err(Rejection::NamespaceNotGranted {
            cluster: export.cluster.clone(),
            namespace: export.service.namespace.clone(),
        })
    }

    pub(super) fn grant_cluster(
        &mut self,
        cluster: &ClusterId,
        updates: &[GrantUpdate],
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        let mut grant = self.grant_of(cluster);
        updates.iter().for_each(|update| grant.update(update));

        let patterns = grant.namespaces.as_ref().map_or(0, |it| it.len());
        check_limits(&[("namespaces of a grant", patterns, MAX_PATTERNS)])?;

        if grant.logins.is_some() && !self.owners.contains_key(cluster) {
            return Err(Rejection::UnknownCluster {
                cluster: cluster.clone(),
            });
        }

        self.record_grant(cluster, grant);
        self.enforce_grant(cluster, changed, previous_exports);

        Ok(())
    }

    /// Records the grant for the present owner of `cluster`.
    pub(super) fn record_grant(&mut self, cluster: &ClusterId, grant: ClusterGrant) {
        let decision = Decision::ClusterGrant {
            cluster: cluster.clone(),
            grant,
            owner: self.owners.get(cluster).copied(),
        };
        Arc::make_mut(&mut self.decisions).record(decision, self.now);
    }

    /// Applies the recorded grant to the cluster, and removes the exports that it does not allow.
    pub(super) fn enforce_grant(
        &mut self,
        id: &ClusterId,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        let grant = self.grant_of(id);
        let Some(cluster) = self.clusters.get_mut(id) else {
            return;
        };
        cluster.set_grant(grant.clone());
        changed.push(ItemKey::Cluster(id.clone()));

        let denied: Vec<_> = self
            .exports()
            .filter(|export| export.cluster == *id && !grant.allows(&export.service.namespace))
            .map(|export| (export.service.clone(), export.generation))
            .collect();
        for (service, generation) in denied {
            // Only an older generation fails.
            let _ = self.remove_export(id, &service, generation, changed, previous_exports);
        }
    }
}
