//! The demand and the rooms on the stream between two replicas, so that all of them spill over
//! alike.

use std::sync::Arc;
use std::time::Duration;

use agent_api::replica as wire;
use agent_xds::demand::Demands;
use federation_api::convert::ConvertError;
use federation_api::convert::capacity::{
    demand_from_wire, demand_to_wire, rooms_from_wire, rooms_to_wire,
};
use federation_api::federation::Room;
use federation_client::ReceivedRooms;
use federation_model::capacity::MAX_DEMANDS;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::load::{LoadState, Loads, PeerDemand, PeerRole};

/// One end of a stream. Dropping it records the disconnection.
pub(super) struct LoadExchange {
    loads: Loads,
    state: watch::Receiver<LoadState>,
    peer: String,
    role: PeerRole,
    sent_demand: Option<Arc<Demands>>,
    sent_rooms_of: Option<Instant>,
    received: Option<Arc<Demands>>,
}

impl LoadExchange {
    pub(super) fn new(loads: Loads, peer: String, role: PeerRole) -> Self {
        let state = loads.subscribe();
        Self {
            loads,
            state,
            peer,
            role,
            sent_demand: None,
            sent_rooms_of: None,
            received: None,
        }
    }

    /// Waits for something that the peer does not know. Cancel-safe.
    pub(super) async fn next(&mut self) -> wire::Observations {
        loop {
            if let Some(observations) = self.take_new() {
                return observations;
            }
            // Cannot fail: `loads` holds the sender.
            let _ = self.state.changed().await;
        }
    }

    /// The demand and the rooms are in separate messages, because the rooms alone can fill one.
    fn take_new(&mut self) -> Option<wire::Observations> {
        let state = self.state.borrow_and_update();
        let (demand, rooms) = match self.role {
            PeerRole::Leader => (&state.own, None),
            PeerRole::Follower => (&state.total, state.rooms.as_ref()),
        };

        if self
            .sent_demand
            .replace(Arc::clone(demand))
            .is_none_or(|sent| !Arc::ptr_eq(&sent, demand))
        {
            let demand = Some(wire::Demand {
                services: demand_to_wire(demand),
            });
            return Some(wire::Observations {
                demand,
                ..wire::Observations::default()
            });
        }

        let received = rooms.filter(|received| self.sent_rooms_of != Some(received.received_at))?;
        self.sent_rooms_of = Some(received.received_at);

        let age_millis =
            u32::try_from(received.received_at.elapsed().as_millis()).unwrap_or(u32::MAX);

        let rooms = rooms_to_wire(&received.rooms).into_iter();
        let rooms = rooms.map(
            |Room {
                 service,
                 exporter,
                 millionths,
             }| wire::Room {
                service,
                exporter,
                millionths,
            },
        );

        let rooms = Some(wire::Rooms {
            rooms: rooms.collect(),
            age_millis,
        });

        Some(wire::Observations {
            rooms,
            ..wire::Observations::default()
        })
    }

    /// Records what the peer has sent.
    pub(super) fn receive(
        &mut self,
        demand: Option<wire::Demand>,
        rooms: Option<wire::Rooms>,
    ) -> Result<(), ConvertError> {
        if let Some(wire::Demand { services }) = demand {
            let demand = Arc::new(demand_from_wire("demand", services, MAX_DEMANDS)?);
            self.received = Some(Arc::clone(&demand));
            let peer = PeerDemand {
                role: self.role,
                demand,
            };
            self.loads
                .update(|state| drop(state.peers.insert(self.peer.clone(), peer)));
        }

        if let Some(wire::Rooms { rooms, age_millis }) = rooms
            && let Some(received_at) =
                Instant::now().checked_sub(Duration::from_millis(age_millis.into()))
        {
            let room = |wire::Room {
                            service,
                            exporter,
                            millionths,
                        }| Room {
                service,
                exporter,
                millionths,
            };

            let rooms = rooms_from_wire(rooms.into_iter().map(room).collect())?;
            let rooms = ReceivedRooms { rooms, received_at };
            self.loads
                .update(|state| state.rooms = Some(Arc::new(rooms)));
        }

        Ok(())
    }
}

impl Drop for LoadExchange {
    fn drop(&mut self) {
        if let Some(last) = &self.received {
            self.loads
                .update(|state| state.disconnect(&self.peer, last, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use federation_model::Rate;
    use federation_model::capacity::Utilization;
    use federation_model::testing::parse;
    use tokio::time::advance;

    use super::*;
    use crate::replicas::followers::FAILOVER_TIME;

    type Stream = [LoadExchange; 2];

    fn measure(replica: &Loads, calls: u32) {
        replica.set_own([(parse("demo/web"), Rate::per_second(calls))].into());
    }

    fn connect(leader: &Loads, follower: &Loads, name: &str) -> Stream {
        [
            LoadExchange::new(leader.clone(), name.to_owned(), PeerRole::Follower),
            LoadExchange::new(follower.clone(), "leader".to_owned(), PeerRole::Leader),
        ]
    }

    /// Delivers all messages. Fails if they do not end.
    fn settle(streams: &mut [Stream]) {
        let deliver = |from: &mut LoadExchange, to: &mut LoadExchange| {
            from.take_new()
                .map(|message| to.receive(message.demand, message.rooms).unwrap())
                .is_some()
        };

        let mut round = || {
            streams
                .iter_mut()
                .fold(false, |any, [a, b]| any | deliver(a, b) | deliver(b, a))
        };
        assert!((0..10).any(|_| !round()));
    }

    /// The demand per second, and the number of rooms.
    fn load(replica: &Loads) -> (u64, usize) {
        let load = replica.subscribe().borrow().loads[&parse("demo/web")].clone();
        (load.demand.millis() / 1_000, load.room.len())
    }

    #[tokio::test(start_paused = true)]
    async fn all_replicas_use_the_demand_of_the_cluster_and_recent_rooms() {
        let replicas @ [leader, a, b] = &[(); 3].map(|()| Loads::default());
        replicas
            .iter()
            .zip([10, 40, 100])
            .for_each(|(replica, calls)| measure(replica, calls));

        let rooms = [(parse("demo/web"), [(parse("west"), Utilization(1))].into())].into();
        leader.update(|state| {
            state.rooms = Some(
                ReceivedRooms {
                    rooms,
                    received_at: Instant::now(),
                }
                .into(),
            )
        });

        advance(Duration::from_secs(10)).await;
        let mut streams = [connect(leader, a, "a"), connect(leader, b, "b")];
        settle(&mut streams);
        assert_eq!(replicas.each_ref().map(load), [(150, 1); 3]);

        advance(Duration::from_secs(5)).await;
        measure(a, 20);
        settle(&mut streams);
        assert_eq!(replicas.each_ref().map(load), [(130, 0); 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn demand_neither_falls_nor_doubles_while_the_proxies_of_a_failed_replica_move() {
        for survivor in 0..2 {
            let replicas @ [leader, follower] = &[(); 2].map(|()| Loads::default());
            replicas.iter().for_each(|replica| measure(replica, 75));
            settle(&mut [connect(leader, follower, "a")]);
            let survivor = &replicas[survivor];

            for (own, expected) in [(75, 150), (150, 150), (200, 200), (60, 150)] {
                measure(survivor, own);
                assert_eq!(load(survivor), (expected, 0));
            }

            advance(FAILOVER_TIME).await;
            measure(survivor, 60);
            assert_eq!(load(survivor), (60, 0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn replica_with_two_streams_counts_once() {
        let [leader, follower] = &[(); 2].map(|()| Loads::default());
        measure(leader, 1);
        measure(follower, 50);

        let mut streams = vec![
            connect(leader, follower, "a"),
            connect(leader, follower, "a"),
        ];
        settle(&mut streams);
        streams.remove(0);
        advance(FAILOVER_TIME).await;
        measure(leader, 1);
        assert_eq!(load(leader), (51, 0));
    }
}
