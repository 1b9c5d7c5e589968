//! Drains of single east-west gateways.

use std::net::SocketAddr;

use super::State;
use super::apply::Outcome;

use crate::cluster::MAX_GATEWAYS;
use crate::drain::{Drain, Traffic};
use crate::ids::{ClusterId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;

impl State {
    /// Starts to change the traffic of one gateway to `to`. The drain persists if the gateway
    /// disappears and comes back.
    pub(super) fn drain_gateway(
        &mut self,
        at: UnixMillis,
        cluster: &ClusterId,
        gateway: SocketAddr,
        to: Traffic,
        duration_ms: u64,
    ) -> Outcome {
        let Some(found) = self.clusters.get(cluster) else {
            return Err(Rejection::UnknownCluster {
                cluster: cluster.clone(),
            });
        };

        let present = self.gateway_drains.get(cluster);
        let drain = |address: &SocketAddr| present.and_then(|drains| drains.get(address));

        // Callers dial either the private or the public addresses, so one of the same list must
        // remain.
        let is_private = found
            .private_gateways()
            .iter()
            .any(|private| private.address == gateway);

        let list = if is_private {
            found.private_gateways()
        } else {
            &found.gateways
        };

        let mut announced = list.iter().map(|gateway| &gateway.address);
        if drain(&gateway).is_none() && !announced.clone().any(|address| *address == gateway) {
            return Err(Rejection::UnknownGateway {
                cluster: cluster.clone(),
                gateway,
            });
        }

        let remains =
            |address: &SocketAddr| drain(address).is_none_or(|drain| drain.to != Traffic::NONE);
        if to == Traffic::NONE && !announced.any(|address| *address != gateway && remains(address))
        {
            return Err(Rejection::LastGateway {
                cluster: cluster.clone(),
                gateway,
            });
        }

        let from = drain(&gateway)
            .map(|drain| drain.traffic(at))
            .unwrap_or_default();

        let drains = self.gateway_drains.entry(cluster.clone()).or_default();
        if drains.len() >= MAX_GATEWAYS {
            // Most of that many drains belong to addresses that are gone.
            drains.retain(|address, _| {
                found
                    .all_gateways()
                    .any(|gateway| gateway.address == *address)
            });
        }

        drains.insert(gateway, Drain::new(at, duration_ms, from, to));
        Ok(())
    }

    /// Like [`Self::advance_drains`], for gateways.
    pub(super) fn advance_gateway_drains(&mut self, at: UnixMillis, changed: &mut Vec<ItemKey>) {
        self.gateway_drains.retain(|id, drains| {
            let Some(cluster) = self.clusters.get_mut(id) else {
                return false;
            };

            drains.retain(|_, drain| drain.is_active(at));
            let drained = cluster
                .all_gateways()
                .filter_map(|it| drains.get_key_value(&it.address))
                .take(MAX_GATEWAYS);
            let traffic = drained
                .map(|(address, drain)| (*address, drain.traffic(at)))
                .collect();

            if cluster.gateway_traffic != traffic {
                cluster.gateway_traffic = traffic;
                changed.push(ItemKey::Cluster(id.clone()));
            }

            !drains.is_empty()
        });
    }
}
