//! The room of each client cluster in the exporters that declare a capacity. One computation serves
//! all clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use federation_api::convert::capacity::{Rooms, rooms_to_wire};
use federation_api::federation as wire;
use federation_model::{ClusterId, State, UnixMillis};
use federation_raft::Node;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use super::LiveMeasurements;
use super::monitor::PAUSE_FACTOR;

/// Minimum time between two computations.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// How long a response waits for a computation. After that, it contains the previous rooms.
const MAX_WAIT: Duration = Duration::from_millis(250);

type RoomsByCluster = BTreeMap<ClusterId, Vec<wire::Room>>;

/// The latest rooms. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoomCache {
    rooms: watch::Sender<Arc<RoomsByCluster>>,
    /// When the next computation may start. Locked during a computation.
    paused_until: Arc<Mutex<Option<Instant>>>,
}

impl RoomCache {
    /// The rooms of `cluster`. Unless the cache is fresh, they follow from the report that the
    /// cluster has just sent.
    pub(crate) async fn of(
        &self,
        cluster: &ClusterId,
        node: &Node,
        live: &LiveMeasurements,
    ) -> Vec<wire::Room> {
        if !live.has_reported_demand() {
            self.rooms.send_replace(Arc::default());
            return Vec::new();
        }

        if let Ok(mut paused_until) = Arc::clone(&self.paused_until).try_lock_owned()
            && paused_until.is_none_or(|until| until <= Instant::now())
        {
            let rooms = self.rooms.clone();
            let live = live.clone();
            let state = node.read(|state, _| state.clone());
            let now = node.now();

            let computation = tokio::task::spawn_blocking(move || {
                let start = Instant::now();
                rooms.send_replace(Arc::new(compute(&state, &live, now)));
                *paused_until =
                    Some(Instant::now() + MIN_PAUSE.max(start.elapsed() * PAUSE_FACTOR));
            });
            let _ = timeout(MAX_WAIT, computation).await;
        }

        let rooms = Arc::clone(&self.rooms.borrow());
        rooms.get(cluster).cloned().unwrap_or_default()
    }
}

fn compute(state: &State, live: &LiveMeasurements, now: UnixMillis) -> RoomsByCluster {
    let mut demand = live.spill_over_demand(state);
    demand.retain(|service, _| {
        state
            .exports_of(service)
            .any(|export| export.capacity.is_some())
    });

    let services = Vec::from_iter(demand.keys().cloned());
    let routing = live.routing(state, &services, demand, now);
    let mut rooms: BTreeMap<ClusterId, Rooms> = BTreeMap::new();

    for service in &services {
        for (client, mut load) in routing.client_loads(service) {
            load.room.retain(|exporter, _| {
                state
                    .export(service, exporter)
                    .is_some_and(|it| it.visible_to(&client))
            });

            rooms
                .entry(client)
                .or_default()
                .insert(service.clone(), load.room);
        }
    }

    rooms
        .into_iter()
        .map(|(client, rooms)| (client, rooms_to_wire(&rooms)))
        .collect()
}
