//! Keeps a client on its target while other targets come and go, as kube-proxy does for
//! `sessionAffinity: ClientIP`. The hash of the client makes only the first choice.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use agent_data_plane::{EgressListener, ExportedPort, Target};
use east_west_gateway_route::health::TargetHealth;
use east_west_gateway_route::pick::hashed_address;
use tokio::time::Instant;

/// Minimum time between two searches for expired entries.
const PURGE_INTERVAL: Duration = Duration::from_secs(10);

/// The targets of recent clients. If it is full, further clients get their target by the hash
/// alone, so new clients cannot displace a session.
#[derive(Debug)]
pub struct AffinityTable {
    capacity: usize,
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// By the hash of the client and the service port.
    entries: HashMap<u64, Entry>,
    next_purge: Instant,
}

#[derive(Debug)]
struct Entry {
    target: SocketAddr,
    expires_at: Instant,
}

impl AffinityTable {
    /// A table for `capacity` pairs of a client and a service port. Each takes about 60 bytes.
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            hasher: RandomState::new(),
            state: Mutex::new(State {
                entries: HashMap::new(),
                next_purge: Instant::now(),
            }),
        }
    }

    /// Moves the remembered target of `session` to the front of `order`, while it has the priority
    /// of the first choice. A target that is ejected for a moment keeps its clients.
    pub fn prefer_target<'a>(
        &self,
        session: impl Hash,
        port: &'a EgressListener,
        health: impl Fn(&Target) -> TargetHealth,
        order: &mut Vec<&'a Target>,
    ) {
        let (Some(seconds), Some(first)) = (port.affinity_seconds, order.first()) else {
            return;
        };

        let mut groups = port.groups.iter().map(|group| &group.targets);
        let Some(group) = groups.find(|targets| targets.contains(first)) else {
            return;
        };

        let find = |address| group.iter().find(|it| hashed_address(it) == address);
        let remembered = self.remember(session, seconds, hashed_address(first), |address| {
            find(address).is_some()
        });

        if let Some(target) = find(remembered).filter(|it| health(it) <= TargetHealth::RetryDue) {
            move_to_front(order, target);
        }
    }

    /// The same for the endpoints of an export. A client that selects an endpoint itself needs no
    /// entry: its selector is no subset of `port`.
    pub fn prefer_endpoint(
        &self,
        session: impl Hash,
        port: &ExportedPort,
        subset: &str,
        order: &mut Vec<SocketAddr>,
    ) {
        let (Some(seconds), Some(first), Some(ready)) = (
            port.affinity_seconds,
            order.first(),
            port.endpoints_of(subset),
        ) else {
            return;
        };

        // The first choice has decided whether the gateway terminates mTLS.
        let remembered = self.remember((session, subset), seconds, *first, |address| {
            ready.contains(&address) && port.is_end_to_end(&address) == port.is_end_to_end(first)
        });
        move_to_front(order, remembered);
    }

    /// Returns the target of a session, and restarts its timeout.
    fn remember(
        &self,
        session: impl Hash,
        seconds: NonZeroU32,
        first_choice: SocketAddr,
        is_usable: impl Fn(SocketAddr) -> bool,
    ) -> SocketAddr {
        let key = self.hasher.hash_one(session);
        let now = Instant::now();
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);

        if now >= state.next_purge {
            state.entries.retain(|_, entry| entry.expires_at > now);
            state.next_purge = now + PURGE_INTERVAL;
        }

        let last = state.entries.remove(&key);
        let target = last
            .filter(|entry| entry.expires_at > now && is_usable(entry.target))
            .map_or(first_choice, |entry| entry.target);

        if state.entries.len() < self.capacity {
            let expires_at = now + Duration::from_secs(seconds.get().into());
            state.entries.insert(key, Entry { target, expires_at });
        }

        target
    }
}

/// The number of attempts stays the same.
fn move_to_front<T: PartialEq>(order: &mut Vec<T>, first: T) {
    let attempts = order.len();
    order.retain(|other| *other != first);
    order.insert(0, first);
    order.truncate(attempts);
}

#[cfg(test)]
mod tests;
