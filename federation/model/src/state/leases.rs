//! Leases of clusters: renewed by their agents, expired by time.

use super::State;
use super::apply::Outcome;
use crate::cluster::{LEASE_MILLIS, Lease};
use crate::ids::{ClusterId, InstanceId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;

impl State {
    pub(super) fn renew_lease(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        instance: &InstanceId,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        self.check_lease(cluster, instance)?;

        // A late renewal must not take the lease from an agent that opened a newer session.
        if let Some(session) = self
            .sessions
            .get(cluster)
            .filter(|session| &session.instance != instance)
        {
            return Err(Rejection::Fenced {
                cluster: cluster.clone(),
                present: session.number,
            });
        }

        let until = self.lease_until(at, cluster);
        let Some(found) = self.clusters.get_mut(cluster) else {
            return Err(Rejection::UnknownCluster {
                cluster: cluster.clone(),
            });
        };

        let reconnected = !found.lease.is_held();
        found.lease = Lease::Held {
            instance: instance.clone(),
            until,
        };

        // Report only reconnects; watchers ignore renewals.
        if reconnected {
            changed.push(ItemKey::Cluster(cluster.clone()));
        }

        Ok(())
    }

    /// When a lease taken or renewed at `at` expires. Never earlier than before, so that a new
    /// leader with a slow clock does not expire connected clusters.
    pub(super) fn lease_until(&self, at: UnixMillis, cluster: &ClusterId) -> UnixMillis {
        let fresh = at.plus(LEASE_MILLIS);
        match self.clusters.get(cluster).map(|c| &c.lease) {
            Some(Lease::Held { until, .. }) => fresh.max(*until),
            Some(Lease::Expired { .. }) | None => fresh,
        }
    }

    pub(super) fn expire_leases(&mut self, at: UnixMillis, changed: &mut Vec<ItemKey>) {
        for cluster in self.clusters.values_mut() {
            if let Lease::Held { until, .. } = cluster.lease
                && until <= at
            {
                cluster.lease = Lease::Expired { at };
                changed.push(ItemKey::Cluster(cluster.id.clone()));
            }
        }
    }
}
