//! The simulated network between the servers and their clients: the proxies of `isthmus-lab`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use multi_cluster_e2e_lab::network::{self, ClientLookup, Quality};
use multi_cluster_e2e_lab::process::socket_owner::{SocketOwner, socket_owner};

use crate::fault::Traffic;

/// One end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    Server(u64),
    /// All agents and operators.
    Clients,
}

/// The network between these peers.
pub type Network = network::Network<Peer>;

impl From<Traffic> for network::Traffic {
    fn from(traffic: Traffic) -> Self {
        match traffic {
            Traffic::Open => Self::default(),
            Traffic::Held => Self::Held,
            Traffic::Refused => Self::Refused,
            Traffic::Slow(delay) => Self::Open(Quality {
                round_trip: delay * 2,
                ..Quality::default()
            }),
        }
    }
}

/// Treats every connection as one of a client.
pub fn all_clients() -> ClientLookup<Peer> {
    Box::new(|_, _| SocketOwner::Process(Peer::Clients))
}

/// The pid of each server, by its number. Clones share the same map.
#[derive(Debug, Clone, Default)]
pub struct ServerPids(Arc<Mutex<BTreeMap<u64, u32>>>);

impl ServerPids {
    /// Records the pid of a started server.
    pub fn set(&self, server: u64, pid: u32) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(server, pid);
    }

    /// Finds the server that opened a connection. Connections of other processes are closed.
    pub fn server_lookup(&self) -> ClientLookup<Peer> {
        let pids = self.clone();
        Box::new(move |from, to| {
            let pids = pids
                .0
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();

            match socket_owner(from, to, pids) {
                SocketOwner::Process(server) => SocketOwner::Process(Peer::Server(server)),
                SocketOwner::OtherProcess | SocketOwner::Closed => SocketOwner::Closed,
            }
        })
    }
}
