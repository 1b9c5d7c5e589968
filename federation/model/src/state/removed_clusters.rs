//! Limits the records of removed clusters, for clustersets in which clusters come and go.

use std::sync::Arc;

use super::State;

/// Number of removed clusters that the catalog remembers, with their drains.
pub const MAX_REMOVED_CLUSTERS: usize = 1_024;

impl State {
    /// Whether a cluster that the catalog does not know may have been removed. Its agent then needs
    /// a join token.
    pub fn may_have_forgotten_removals(&self) -> bool {
        self.removed_clusters.len() >= MAX_REMOVED_CLUSTERS
    }

    /// Forgets the cluster that was removed first, if there are too many.
    pub(super) fn forget_oldest_removal(&mut self) {
        if !self.supports_ageing() {
            return;
        }

        let absent = self.removed_clusters.iter().filter(|(_, it)| !it.rejoined);
        if absent.clone().count() <= MAX_REMOVED_CLUSTERS {
            return;
        }
        let Some((cluster, _)) = absent.min_by_key(|(_, removed)| removed.at) else {
            return;
        };

        let cluster = cluster.clone();
        self.removed_clusters.remove(&cluster);
        self.drains.remove(&cluster);
        self.partial_drains.remove(&cluster);
        self.history.lost_drains.retain(|(of, _)| *of != cluster);
        Arc::make_mut(&mut self.decisions).forget_cluster(&cluster);
    }
}
