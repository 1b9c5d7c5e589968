//! Drains of clusters and gateways.

use std::net::SocketAddr;

use super::State;
use super::apply::Outcome;
use crate::cluster::{Cluster, MAX_GATEWAYS};
use crate::drain::{Drain, Traffic};
use crate::ids::{ClusterId, ServiceId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;
use crate::shared_map::SharedMap;

impl State {
    /// Starts to change the traffic of a cluster to `to`.
    pub(super) fn drain(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        to: Traffic,
        duration_ms: u64,
        force: bool,
    ) -> Outcome {
        if !self.clusters.contains_key(cluster) {
            return Err(Rejection::UnknownCluster { cluster: cluster.clone() });
        }
        // Start from the computed traffic; the stored value is as old as the last log entry.
        let from = self.drains.get(cluster).map(|drain| drain.traffic(at)).unwrap_or_default();
        if to == Traffic::NONE && !force {
            let mut services = self.services_only_in(cluster);
            if let Some(first) = services.next().cloned() {
                let (cluster, services) = (cluster.clone(), 1 + services.count() as u64);
                return Err(Rejection::LastExporter { cluster, services, first });
            }
        }
        self.drains.insert(cluster.clone(), Drain { at, duration_ms, from, to });
        Ok(())
    }

    /// Starts to change the traffic of one gateway to `to`. The drain persists if the gateway disappears and comes
    /// back.
    pub(super) fn drain_gateway(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        gateway: SocketAddr,
        to: Traffic,
        duration_ms: u64,
    ) -> Outcome {
        let Some(found) = self.clusters.get(cluster) else {
            return Err(Rejection::UnknownCluster { cluster: cluster.clone() });
        };
        let present = self.gateway_drains.get(cluster);
        let drain = |address: &SocketAddr| present.and_then(|drains| drains.get(address));
        // Callers dial either the private or the public addresses, so one of the same list must remain.
        let is_private = found.private_gateways().iter().any(|private| private.address == gateway);
        let list = if is_private { found.private_gateways() } else { &found.gateways };
        let mut announced = list.iter().map(|gateway| &gateway.address);
        if drain(&gateway).is_none() && !announced.clone().any(|address| *address == gateway) {
            return Err(Rejection::UnknownGateway { cluster: cluster.clone(), gateway });
        }
        let remains = |address: &SocketAddr| drain(address).is_none_or(|drain| drain.to != Traffic::NONE);
        if to == Traffic::NONE && !announced.any(|address| *address != gateway && remains(address)) {
            return Err(Rejection::LastGateway { cluster: cluster.clone(), gateway });
        }
        let from = drain(&gateway).map(|drain| drain.traffic(at)).unwrap_or_default();
        let drains = self.gateway_drains.entry(cluster.clone()).or_default();
        if drains.len() >= MAX_GATEWAYS {
            // Most of that many drains belong to addresses that are gone.
            drains.retain(|address, _| found.all_gateways().any(|gateway| gateway.address == *address));
        }
        drains.insert(gateway, Drain { at, duration_ms, from, to });
        Ok(())
    }

    /// Services that a caller reaches only in `cluster`. Disconnected and drained clusters are ignored.
    fn services_only_in<'a>(&'a self, cluster: &'a ClusterId) -> impl Iterator<Item = &'a ServiceId> {
        let clusters: SharedMap<ClusterId, Cluster> = self.clusters.clone().into_iter().collect();
        let remains = move |other: &&Cluster| {
            let to = self.drains.get(&other.id).map(|drain| drain.to);
            other.id != *cluster && other.lease.is_held() && to != Some(Traffic::NONE)
        };
        self.exports.iter().filter_map(move |(service, exporters)| {
            let export = exporters.get(cluster).filter(|export| export.ready() > 0)?;
            let ready = exporters.values().filter(|export| export.ready() > 0);
            let others: Vec<&Cluster> =
                ready.filter_map(|export| clusters.get(&export.cluster)).filter(remains).collect();
            if others.iter().any(|other| !other.has_no_inbound()) {
                return None;
            }
            let drained = clusters.get(cluster)?;
            let depends_on_it = |caller: &Cluster| {
                let reaches =
                    |to: &Cluster| to.id == caller.id || !to.paths_from(caller, &clusters).is_empty();
                export.visible_to(&caller.id) && reaches(drained) && !others.iter().copied().any(reaches)
            };
            clusters.values().any(depends_on_it).then_some(service)
        })
    }

    /// Updates the traffic of all drained clusters and gateways. It runs after each log entry; lease renewals are
    /// frequent enough that no timer is needed.
    pub(super) fn advance_drains(&mut self, at: UnixMillis, changed: &mut Vec<ItemKey>) {
        self.drains.retain(|id, drain| {
            let Some(cluster) = self.clusters.get_mut(id) else { return false };
            let traffic = drain.traffic(at);
            if cluster.traffic != traffic {
                cluster.traffic = traffic;
                changed.push(ItemKey::Cluster(id.clone()));
            }
            is_active(traffic, drain)
        });
        self.gateway_drains.retain(|id, drains| {
            let Some(cluster) = self.clusters.get_mut(id) else { return false };
            drains.retain(|_, drain| is_active(drain.traffic(at), drain));
            let drained =
                cluster.all_gateways().filter_map(|it| drains.get_key_value(&it.address)).take(MAX_GATEWAYS);
            let traffic = drained.map(|(address, drain)| (*address, drain.traffic(at))).collect();
            if cluster.gateway_traffic != traffic {
                cluster.gateway_traffic = traffic;
                changed.push(ItemKey::Cluster(id.clone()));
            }
            !drains.is_empty()
        });
    }
}

/// Whether a drain must be kept: it is removed once traffic is back to normal.
fn is_active(traffic: Traffic, drain: &Drain) -> bool {
    traffic != Traffic::ALL || drain.to != Traffic::ALL
}
