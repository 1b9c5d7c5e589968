//! Certificates that are rejected although the clusterset CA signed them: an operator revoked them or removed
//! their cluster.
//!
//! A copy of this part of the catalog, so that open streams wake only when it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::state::RemovedCluster;
use federation_model::{ClusterId, Revoked, State, TrustDomain, UnixMillis};
use federation_raft::Node;
use federation_trust::infra::Role;
use tokio::sync::watch;

use crate::authz::Caller;

/// Revoked identities and removed clusters, as of the last entry that this server applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevokedIdentities {
    removed_clusters: BTreeMap<ClusterId, RemovedCluster>,
    revoked: BTreeSet<Revoked>,
}

impl RevokedIdentities {
    /// Reads the revocations of `clusterset` from the catalog.
    #[must_use]
    pub fn of(state: &State, clusterset: &TrustDomain) -> Self {
        let revoked = state.revoked().get(clusterset).cloned().unwrap_or_default();
        Self {
            removed_clusters: state.removed_clusters().clone(),
            revoked,
        }
    }

    /// Checks that `caller` is not revoked.
    ///
    /// # Errors
    /// The reason code: `revoked` or `cluster_removed`.
    pub fn check(&self, caller: &Caller) -> Result<(), &'static str> {
        let peer = &caller.peer;
        let revoked = self.revoked.contains(&Revoked::Identity(peer.id.clone()))
            || self
                .revoked
                .contains(&Revoked::Certificate(peer.serial.clone()));
        let cluster_removed = match &caller.role {
            Role::Agent(cluster) => self
                .removed_clusters
                .get(cluster)
                .is_some_and(|removed| predates_rejoin(removed, caller.issued)),
            _ => false,
        };
        match (revoked, cluster_removed) {
            (true, _) => Err("revoked"),
            (false, true) => Err("cluster_removed"),
            (false, false) => Ok(()),
        }
    }
}

/// Whether a certificate was issued before its removed cluster joined again, or the cluster never did.
fn predates_rejoin(removed: &RemovedCluster, issued: UnixMillis) -> bool {
    !removed.rejoined || issued <= removed.at
}

/// Copies the revocations from the catalog whenever they change, forever.
pub async fn follow(
    node: Node,
    clusterset: TrustDomain,
    revoked: Arc<watch::Sender<RevokedIdentities>>,
) {
    let mut changes = node.last_change();
    loop {
        let now = node.read(|state, _| RevokedIdentities::of(state, &clusterset));
        revoked.send_if_modified(|last| {
            let changed = *last != now;
            *last = now;
            changed
        });
        if changes.changed().await.is_err() {
            return;
        }
    }
}
