//! Reports other clusters that use the CA key of this cluster.

use std::collections::BTreeSet;

use federation_model::{ClusterId, FederationView, TrustDomain};
use federation_trust::shared_ca::clusters_with_same_ca_key;

/// The clusters that were reported last.
#[derive(Debug, Default)]
pub(super) struct SharedKeyCheck(BTreeSet<ClusterId>);

impl SharedKeyCheck {
    /// Logs an error when other clusters start to use the CA key of the cluster with the trust
    /// domain `own`.
    pub(super) fn check(&mut self, view: &FederationView, own: &TrustDomain) {
        let is_own = |id: &ClusterId| {
            view.clusters
                .get(id)
                .is_some_and(|cluster| cluster.trust_domain == *own)
        };

        let bundles = view
            .clusters
            .values()
            .filter_map(|cluster| Some((&cluster.id, view.bundles.get(&cluster.trust_domain)?)));
        let groups = clusters_with_same_ca_key(bundles)
            .into_iter()
            .filter(|group| group.iter().any(is_own));
        let others: BTreeSet<ClusterId> = groups.flatten().filter(|id| !is_own(id)).collect();

        if !others.is_subset(&self.0) {
            let clusters = others
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ");

            tracing::error!(
                clusters,
                "other clusters use the CA key of this cluster and can issue certificates for its identities"
            );
        }

        self.0 = others;
    }
}
