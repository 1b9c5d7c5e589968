//! Drains of clusters, and of their services and zones.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use super::apply::Outcome;
use crate::cluster::Cluster;
use crate::drain::{Drain, DrainScope, MAX_PARTIAL_DRAINS, Traffic};
use crate::ids::{ClusterId, ServiceId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::{Rejection, check_limits};
use crate::shared_map::SharedMap;

impl State {
    /// The drains of clusters, and then those of services and zones.
    pub fn all_drains(&self) -> impl Iterator<Item = (&ClusterId, &DrainScope, &Drain)> {
        let whole = self
            .drains
            .iter()
            .map(|(cluster, drain)| (cluster, &DrainScope::Cluster, drain));

        let partial = self.partial_drains.iter().flat_map(|(cluster, drains)| {
            drains
                .iter()
                .map(move |(scope, drain)| (cluster, scope, drain))
        });
        whole.chain(partial)
    }

    /// Changes with each drain that starts. A server names it in the drain that it has checked in
    /// this state.
    pub fn drain_sequence(&self) -> u64 {
        self.drain_sequence
    }

    pub(super) fn find_drain(&self, cluster: &ClusterId, scope: &DrainScope) -> Option<&Drain> {
        match scope {
            DrainScope::Cluster => self.drains.get(cluster),
            part => self.partial_drains.get(cluster)?.get(part),
        }
    }

    /// Starts `drain` from the present traffic of the scope.
    fn put_drain(&mut self, cluster: &ClusterId, scope: &DrainScope, mut drain: Drain) -> Outcome {
        if !self.may_be_drained(cluster) {
            return Err(Rejection::UnknownCluster {
                cluster: cluster.clone(),
            });
        }

        if let Some(service) = scope.service()
            && self.supports_limits()
        {
            self.reveal_drains(service);
        }
        let present = self.find_drain(cluster, scope);

        // The traffic in the cluster's record is as old as the last log entry.
        drain.from = present
            .map(|present| present.current(drain.at).traffic(drain.at))
            .unwrap_or_default();

        if *scope != DrainScope::Cluster {
            let count = self.partial_drains.get(cluster).map_or(0, BTreeMap::len)
                + usize::from(present.is_none());
            check_limits(&[("drained services and zones", count, MAX_PARTIAL_DRAINS)])?;
        }

        self.insert_drain(cluster, scope, drain);
        Ok(())
    }

    pub(super) fn insert_drain(&mut self, cluster: &ClusterId, scope: &DrainScope, drain: Drain) {
        if *scope == DrainScope::Cluster {
            self.drains.insert(cluster.clone(), drain);
        } else {
            let drains = self.partial_drains.entry(cluster.clone()).or_default();
            drains.insert(scope.clone(), drain);
        }
    }

    /// Whether `cluster` is registered, is about to join, or has left a drain behind.
    pub fn may_be_drained(&self, cluster: &ClusterId) -> bool {
        if self.clusters.contains_key(cluster) {
            return true;
        }

        self.supports_recovery()
            && (self.owners.contains_key(cluster)
                || self.tokens.values().any(|token| token.cluster == *cluster)
                || self.all_drains().any(|(drained, ..)| drained == cluster)
                || self
                    .lost_drains()
                    .iter()
                    .any(|(drained, _)| drained == cluster))
    }

    /// Starts a drain that a server has checked with `Routing::stranded_by`. That check is not part
    /// of `apply`, because the ranking differs between releases.
    pub(super) fn start_drain(
        &mut self,
        cluster: &ClusterId,
        scope: &DrainScope,
        drain: Drain,
        checked_at: Option<u64>,
    ) -> Outcome {
        if checked_at.is_some_and(|sequence| sequence != self.drain_sequence) {
            return Err(Rejection::DrainsChanged);
        }
        self.put_drain(cluster, scope, drain)?;
        self.drain_sequence = self.drain_sequence.wrapping_add(1);
        Ok(())
    }

    pub(super) fn abort_drain(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        scope: &DrainScope,
        started_at: UnixMillis,
    ) -> Outcome {
        if !self
            .find_drain(cluster, scope)
            .is_some_and(|drain| drain.at == started_at && drain.to != Traffic::ALL)
        {
            return Err(Rejection::NoDrain {
                cluster: cluster.clone(),
            });
        }

        self.put_drain(
            cluster,
            scope,
            Drain::new(at, 0, Traffic::ALL, Traffic::ALL),
        )
    }

    /// Applies `Command::Drain`. Its check must stay as it is, so that old log entries keep their
    /// result.
    pub(super) fn drain(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        to: Traffic,
        duration_ms: u64,
        force: bool,
    ) -> Outcome {
        if to == Traffic::NONE && !force {
            let mut services = self.services_only_in(cluster);
            if let Some(first) = services.next().cloned() {
                let cluster = cluster.clone();
                let services = 1 + services.count() as u64;
                return Err(Rejection::LastExporter {
                    cluster,
                    services,
                    first,
                });
            }
        }

        self.put_drain(
            cluster,
            &DrainScope::Cluster,
            Drain::new(at, duration_ms, Traffic::ALL, to),
        )
    }

    /// Services that a caller reaches only in `cluster`. Disconnected and drained clusters are
    /// ignored.
    fn services_only_in<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = &'a ServiceId> {
        let clusters: SharedMap<ClusterId, Cluster> = self.clusters.clone().into_iter().collect();
        let remains = move |other: &&Cluster| {
            let to = self.drains.get(&other.id).map(|drain| drain.to);
            other.id != *cluster && other.lease.is_held() && to != Some(Traffic::NONE)
        };

        self.exports.iter().filter_map(move |(service, exporters)| {
            let export = exporters.get(cluster).filter(|export| export.ready() > 0)?;
            let ready = exporters.values().filter(|export| export.ready() > 0);
            let others: Vec<&Cluster> = ready
                .filter_map(|export| clusters.get(&export.cluster))
                .filter(remains)
                .collect();
            if others.iter().any(|other| !other.has_no_inbound()) {
                return None;
            }

            let drained = clusters.get(cluster)?;
            let depends_on_it = |caller: &Cluster| {
                let reaches = |to: &Cluster| {
                    to.id == caller.id || !to.paths_from(caller, &clusters).is_empty()
                };
                export.visible_to(&caller.id)
                    && reaches(drained)
                    && !others.iter().copied().any(reaches)
            };

            if clusters.values().any(depends_on_it) {
                Some(service)
            } else {
                None
            }
        })
    }

    /// Updates the records of all drained clusters. It runs after each log entry; lease renewals
    /// are frequent enough that no timer is needed.
    pub(super) fn advance_drains(&mut self, at: UnixMillis, changed: &mut Vec<ItemKey>) {
        let advance = |drain: &mut Drain| {
            *drain = drain.current(at);
            drain.is_active(at)
        };

        let drained: BTreeSet<ClusterId> = self
            .drains
            .keys()
            .chain(self.partial_drains.keys())
            .cloned()
            .collect();

        self.drains.retain(|_, drain| advance(drain));
        self.partial_drains.retain(|_, drains| {
            drains.retain(|_, drain| advance(drain));
            !drains.is_empty()
        });

        let has_schedules = self.supports_recovery();
        for id in drained {
            let mut drains = self.partial_drains.get(&id).cloned().unwrap_or_default();
            drains.extend(
                self.drains
                    .get(&id)
                    .map(|drain| (DrainScope::Cluster, *drain)),
            );
            let Some(cluster) = self.clusters.get_mut(&id) else {
                continue;
            };

            let before = cluster.clone();
            cluster.follow_drains(drains, at);
            if !has_schedules {
                cluster.drains.clear();
            }
            if *cluster != before {
                changed.push(ItemKey::Cluster(id));
            }
        }
    }
}
