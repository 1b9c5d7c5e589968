//! Simulates a slow, lossy or cut network between processes on one machine: a TCP proxy in front of
//! a port finds out which process connected, and delays, holds or resets each direction.
//!
//! A lossy network never loses or changes bytes of a TCP connection, because TCP retransmits. So
//! the proxy delays bytes, holds them, or resets the connection.
//!
//! Reading order: [`Quality`] → `schedule` (arrival times) → `forward` (one direction of a
//! connection) → `proxy`.

mod forward;
mod proxy;
mod schedule;

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use federation_kit::tasks::Tasks;
pub use multi_cluster_e2e_packets::quality;
use tokio::sync::watch;

pub use self::quality::Quality;
use crate::process::socket_owner::SocketOwner;

/// How the proxies treat traffic in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Traffic passes, delayed as the quality says.
    Open(Quality),
    /// Bytes are held as if all packets were lost: connections stay open, and the bytes arrive once
    /// the direction opens again.
    Held,
    /// Open connections are reset, and new ones refused.
    Refused,
}

impl Default for Traffic {
    fn default() -> Self {
        Self::Open(Quality::default())
    }
}

/// Finds which end opened the connection from the first address to the second.
pub type ClientLookup<E> = Box<dyn Fn(SocketAddr, SocketAddr) -> SocketOwner<E> + Send + Sync>;

type Directions<E> = BTreeMap<(E, E), watch::Sender<Traffic>>;

/// The network between ends of type `E`. Every direction is open and perfect until [`Network::set`]
/// changes it. Clones share the same network; dropping the last clone stops its proxies.
#[derive(Debug, Clone)]
pub struct Network<E> {
    directions: SharedDirections<E>,
    proxies: Tasks,
}

/// The directions without the proxies' tasks, so that a proxy does not keep itself alive.
#[derive(Debug, Clone)]
struct SharedDirections<E>(Arc<Mutex<Directions<E>>>);

impl<E> Default for Network<E> {
    fn default() -> Self {
        Self {
            directions: SharedDirections(Arc::default()),
            proxies: Tasks::default(),
        }
    }
}

impl<E: Ord + Clone> SharedDirections<E> {
    fn watch(&self, from: &E, to: &E) -> watch::Receiver<Traffic> {
        self.with(from, to, watch::Sender::subscribe)
    }

    fn with<T>(&self, from: &E, to: &E, action: impl FnOnce(&watch::Sender<Traffic>) -> T) -> T {
        let mut directions = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        action(directions.entry((from.clone(), to.clone())).or_default())
    }
}

impl<E: Ord + Clone + Send + 'static> Network<E> {
    /// Changes how traffic from one end to another is treated from now on.
    pub fn set(&self, from: &E, to: &E, traffic: Traffic) {
        self.directions
            .with(from, to, |direction| direction.send_replace(traffic));
    }

    /// Opens every direction and removes all delays.
    pub fn heal(&self) {
        let directions = self
            .directions
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for direction in directions.values() {
            direction.send_replace(Traffic::default());
        }
    }

    /// Starts a proxy that forwards connections from `listen` to `target`, which belongs to the end
    /// `to`. Returns the listening address. Connections of processes that `client_lookup` does not
    /// know are forwarded without delay.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn start_proxy(
        &self,
        listen: SocketAddr,
        to: E,
        target: SocketAddr,
        client_lookup: ClientLookup<E>,
    ) -> anyhow::Result<SocketAddr> {
        let listener = TcpListener::bind(listen).and_then(|listener| {
            listener.set_nonblocking(true)?;
            tokio::net::TcpListener::from_std(listener)
        });
        let listener = listener.with_context(|| format!("cannot listen on {listen}"))?;
        let address = listener.local_addr()?;

        let proxy = proxy::Proxy {
            directions: self.directions.clone(),
            to,
            target,
            client_lookup,
        };

        self.proxies.spawn("network proxy", proxy.run(listener));
        Ok(address)
    }
}

#[cfg(test)]
mod tests;
