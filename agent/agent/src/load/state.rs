//! Combines the demand of the replicas and the rooms into the loads of the plan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_ir::memo::reuse;
use agent_xds::demand::Demands;
use federation_client::ReceivedRooms;
use federation_model::capacity::{ClientLoad, ClientLoads};
use federation_model::{Rate, ServiceId};
use tokio::time::Instant;

use crate::replicas::followers::FAILOVER_TIME;

/// Older rooms are dropped. The agent reports every 5 s, and each response has new ones.
const ROOM_LIFETIME: Duration = Duration::from_secs(15);

/// The inputs, and what [`Self::refresh`] derives from them.
#[derive(Debug, Default)]
pub(crate) struct LoadState {
    /// The demand of this replica's proxies. It has all measured services.
    pub(crate) own: Arc<Demands>,
    /// The connected replicas by name.
    pub(crate) peers: BTreeMap<String, PeerDemand>,
    pub(crate) rooms: Option<Arc<ReceivedRooms>>,
    /// The demand of the cluster when a replica disconnected, and that time.
    before_disconnect: Option<(Arc<Demands>, Instant)>,
    /// The demand of the cluster.
    pub(crate) total: Arc<Demands>,
    /// The input of the plan. Idle services are left out.
    pub(crate) loads: Arc<ClientLoads>,
}

/// The last demand from another replica.
#[derive(Debug)]
pub(crate) struct PeerDemand {
    pub(crate) role: PeerRole,
    pub(crate) demand: Arc<Demands>,
}

/// The role of the replica at the other end of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerRole {
    /// It sends the demand of the cluster.
    Leader,
    /// It sends the demand of its own proxies.
    Follower,
}

impl LoadState {
    /// Forgets a replica, unless a later stream has replaced the `last` demand of this one.
    ///
    /// Until its proxies report to other replicas, the demand of the cluster does not fall. Adding
    /// its last demand instead would count them twice.
    pub(crate) fn disconnect(&mut self, peer: &str, last: &Arc<Demands>, now: Instant) {
        if self
            .peers
            .get(peer)
            .is_some_and(|peer| Arc::ptr_eq(&peer.demand, last))
        {
            self.peers.remove(peer);
            self.before_disconnect = Some((Arc::clone(&self.total), now));
        }
    }

    pub(super) fn refresh(&mut self, now: Instant) {
        self.rooms
            .take_if(|rooms| now.duration_since(rooms.received_at) >= ROOM_LIFETIME);
        self.before_disconnect
            .take_if(|(_, at)| now.duration_since(*at) >= FAILOVER_TIME);

        let total = self
            .own
            .iter()
            .map(|(id, own)| (id.clone(), self.cluster_demand(id, *own)))
            .collect();

        self.total = reuse(Some(&self.total), total);

        let load = |(id, demand): (&ServiceId, &Rate)| {
            let room = self
                .rooms
                .as_ref()
                .and_then(|received| received.rooms.get(id));

            (
                id.clone(),
                ClientLoad {
                    demand: *demand,
                    room: room.cloned().unwrap_or_default(),
                },
            )
        };

        let loads = self
            .total
            .iter()
            .filter(|(_, demand)| **demand > Rate::ZERO)
            .map(load)
            .collect();
        self.loads = reuse(Some(&self.loads), loads);
    }

    fn cluster_demand(&self, id: &ServiceId, own: Rate) -> Rate {
        let from = |role| {
            self.peers
                .values()
                .filter(move |it| it.role == role)
                .filter_map(|it| it.demand.get(id).copied())
        };
        if let Some(of_cluster) = from(PeerRole::Leader).next() {
            return of_cluster;
        }

        let before = self
            .before_disconnect
            .as_ref()
            .and_then(|(demand, _)| demand.get(id).copied());

        from(PeerRole::Follower)
            .chain([own])
            .sum::<Rate>()
            .max(before.unwrap_or_default())
    }
}
