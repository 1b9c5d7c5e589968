//! The load of this cluster's clients, for spill-over: the demand that the replicas measure, and
//! the rooms that the servers assign.
//!
//! The leader adds up the demand of all replicas, and sends the sum and its rooms to the followers
//! (`replicas/load_exchange.rs`).

mod state;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_imports::CapacityUse;
use agent_xds::demand::{DemandMeter, Demands, SAMPLE_INTERVAL};
use federation_client::ReceivedRooms;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::{Rate, ServiceId};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

pub(crate) use self::state::{LoadState, PeerDemand, PeerRole};

/// The demand, the rooms and the capacities. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Loads {
    state: watch::Sender<LoadState>,
    capacities: watch::Sender<BTreeMap<ServiceId, CapacityUse>>,
}

impl Loads {
    /// Samples the demand of this replica until the drain.
    pub(crate) async fn run(self, meter: DemandMeter, drain: DrainWatcher) {
        let mut capacities = self.capacities.subscribe();
        let mut samples = interval(SAMPLE_INTERVAL);
        capacities.mark_changed();
        samples.set_missed_tick_behavior(MissedTickBehavior::Skip);

        let mut is_needed = false;
        loop {
            tokio::select! {
                Ok(()) = capacities.changed() => {
                    meter.set_services(capacities.borrow_and_update().keys());
                    is_needed = true;
                }
                _ = samples.tick(), if is_needed => {
                    let own = meter.sample();
                    is_needed = !own.is_empty();
                    self.set_own(own);
                }
                () = drain.wait() => return,
            }
        }
    }

    /// Takes the rooms from the federation client until the drain.
    pub(crate) async fn follow_rooms(
        self,
        mut rooms: watch::Receiver<Option<Arc<ReceivedRooms>>>,
        drain: DrainWatcher,
    ) {
        loop {
            tokio::select! {
                Ok(()) = rooms.changed() => {}
                () = drain.wait() => return,
            }
            let received = rooms.borrow_and_update().clone();
            self.update(|state| state.rooms = received);
        }
    }

    /// Sets the services that declare a capacity.
    pub(crate) fn set_capacities(&self, capacities: BTreeMap<ServiceId, CapacityUse>) {
        send_if_changed(&self.capacities, capacities);
    }

    pub(crate) fn set_own(&self, own: Demands) {
        self.update(|state| {
            if *state.own != own {
                state.own = Arc::new(own);
            }
        });
    }

    /// Changes the inputs, and derives the results again.
    pub(crate) fn update(&self, change: impl FnOnce(&mut LoadState)) {
        self.state.send_modify(|state| {
            change(state);
            state.refresh(Instant::now());
        });
    }

    /// The receiver is also notified of samples that change nothing. Unchanged parts keep their
    /// pointers.
    pub(crate) fn subscribe(&self) -> watch::Receiver<LoadState> {
        self.state.subscribe()
    }

    /// The measured services, with the demand of the cluster and the result of the last plan.
    pub(crate) fn services(&self) -> Vec<(ServiceId, Rate, CapacityUse)> {
        let demand = Arc::clone(&self.state.borrow().total);
        let capacities = self.capacities.borrow();
        demand
            .iter()
            .filter_map(|(id, demand)| Some((id.clone(), *demand, *capacities.get(id)?)))
            .collect()
    }
}
