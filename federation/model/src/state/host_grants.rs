//! Grants of global hosts.

use std::collections::BTreeMap;

use super::State;
use super::apply::Outcome;
use crate::global_host::{GlobalHost, HostGrant, MAX_GLOBAL_HOSTS};
use crate::ids::ClusterId;
use crate::item::ItemKey;
use crate::rejection::{Rejection, check_limits};

impl State {
    /// Replaces the grants of `host` in all clusters.
    pub(super) fn grant_host(
        &mut self,
        host: &GlobalHost,
        grants: &BTreeMap<ClusterId, HostGrant>,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        for id in grants.keys() {
            let cluster = self
                .clusters
                .get(id)
                .ok_or_else(|| Rejection::UnknownCluster {
                    cluster: id.clone(),
                })?;

            let count =
                cluster.host_grants.len() + usize::from(!cluster.host_grants.contains_key(host));
            check_limits(&[("granted hosts of a cluster", count, MAX_GLOBAL_HOSTS)])?;
        }

        self.set_grants(host, grants, changed);
        Ok(())
    }

    pub(super) fn set_grants(
        &mut self,
        host: &GlobalHost,
        grants: &BTreeMap<ClusterId, HostGrant>,
        changed: &mut Vec<ItemKey>,
    ) {
        for (id, cluster) in &mut self.clusters {
            let grant = grants.get(id).copied();
            let before = match grant {
                Some(grant) => cluster.host_grants.insert(host.clone(), grant),
                None => cluster.host_grants.remove(host),
            };
            if before != grant {
                changed.push(ItemKey::Cluster(id.clone()));
            }
        }
    }
}
