//! The simulated network. Each pair of hosts has a link in each direction, which can delay, lose or
//! repeat data, or be cut.
//!
//! Calls between servers are single messages and can be reordered. Connections of agents are byte
//! streams like TCP: lost data only arrives later, and a cut link blocks the stream.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::ServerId;
use federation_raft::Member;
use federation_raft::dependencies::{PeerHandler, Rpc, Transport, TransportError};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::random::Random;

/// A host at the end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// The server with this id.
    Server(u64),
    /// The agents of the cluster with this index.
    Cluster(usize),
}

/// Conditions on all links that are not cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkConditions {
    /// Lost messages per 1,000.
    pub lost: u64,
    /// Repeated messages per 1,000.
    pub repeated: u64,
    /// Shortest and longest delay, in microseconds.
    pub delay: (u64, u64),
}

impl LinkConditions {
    /// A data center under low load.
    pub const HEALTHY: Self = Self {
        lost: 0,
        repeated: 0,
        delay: (50, 2_000),
    };
}

/// Long links with packet loss. They add to the [`LinkConditions`], and are no fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Distance {
    /// The round trip of a long link.
    pub round_trip: Duration,
    /// Lost packets per 1,000. TCP repeats them, so they stall their connection.
    pub lost: u64,
    /// The id of the only distant server. Without it, all links are long.
    pub only_server: Option<u64>,
}

impl Distance {
    /// Linux adds at least this to the round trip before it repeats a packet.
    const MIN_RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
    /// Longer series of losses occur in thousands of runs, and no timeout covers all of them.
    const MAX_RETRANSMISSIONS: u32 = 3;

    fn delay(self, from: Host, to: Host, random: &Random) -> Duration {
        if self
            .only_server
            .is_some_and(|server| ![from, to].contains(&Host::Server(server)))
        {
            return Duration::ZERO;
        }

        let timeout = self.round_trip + Self::MIN_RETRANSMISSION_TIMEOUT;
        let mut losses = 0;
        while losses < Self::MAX_RETRANSMISSIONS && random.permille(self.lost) {
            losses += 1;
        }

        self.round_trip / 2
            + (0..losses)
                .map(|earlier| timeout * 2_u32.pow(earlier))
                .sum::<Duration>()
    }
}

/// The network. Clones share its state.
#[derive(Clone)]
pub struct Network(Arc<Inner>);

struct Inner {
    random: Random,
    state: Mutex<State>,
    /// Incremented when a link is cut or restored. Blocked streams wait for it.
    changed: watch::Sender<u64>,
}

struct State {
    conditions: LinkConditions,
    distance: Option<Distance>,
    /// When the last message of each kind has passed a long link. Later ones wait for it, as on a
    /// TCP connection.
    arrivals: BTreeMap<(Host, Host, Rpc), Instant>,
    cut: BTreeSet<(Host, Host)>,
    handlers: BTreeMap<u64, PeerHandler>,
    counts: Counts,
}

/// Messages between servers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages sent.
    pub sent: u64,
    /// Requests and responses lost.
    pub lost: u64,
    /// Messages delivered twice.
    pub repeated: u64,
}

impl Network {
    /// Creates a network with healthy links.
    #[must_use]
    pub fn new(random: Random) -> Self {
        let state = State {
            conditions: LinkConditions::HEALTHY,
            distance: None,
            arrivals: BTreeMap::new(),
            cut: BTreeSet::new(),
            handlers: BTreeMap::new(),
            counts: Counts::default(),
        };

        Self(Arc::new(Inner {
            random,
            state: Mutex::new(state),
            changed: watch::Sender::new(0),
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the conditions on all links.
    pub fn set_conditions(&self, conditions: LinkConditions) {
        self.state().conditions = conditions;
    }

    /// Makes links long for the rest of the run.
    pub fn set_distance(&self, distance: Distance) {
        self.state().distance = Some(distance);
    }

    /// Cuts the link from `from` to `to`.
    pub fn cut(&self, from: Host, to: Host) {
        self.state().cut.insert((from, to));
        self.0.changed.send_modify(|count| *count += 1);
    }

    /// Restores the link from `from` to `to`.
    pub fn restore(&self, from: Host, to: Host) {
        self.state().cut.remove(&(from, to));
        self.0.changed.send_modify(|count| *count += 1);
    }

    /// Restores all links and healthy conditions.
    pub fn heal(&self) {
        let mut state = self.state();
        state.cut.clear();
        state.conditions = LinkConditions::HEALTHY;
        drop(state);
        self.0.changed.send_modify(|count| *count += 1);
    }

    /// Messages so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Delivers calls for `server` to `handler`.
    pub fn listen(&self, server: u64, handler: PeerHandler) {
        self.state().handlers.insert(server, handler);
    }

    /// Refuses further calls for `server`.
    pub fn close(&self, server: u64) {
        self.state().handlers.remove(&server);
    }

    /// The transport of `server`. It fails once `alive` is false.
    #[must_use]
    pub fn transport(&self, server: u64, alive: watch::Receiver<bool>) -> Arc<dyn Transport> {
        Arc::new(ServerTransport {
            network: self.clone(),
            from: server,
            alive,
        })
    }

    /// Waits while the link is cut, then for its delay.
    pub async fn pass(&self, from: Host, to: Host) {
        let mut changed = self.0.changed.subscribe();
        while self.state().cut.contains(&(from, to)) {
            if changed.changed().await.is_err() {
                return;
            }
        }

        let (low, high) = self.state().conditions.delay;
        let travel = self
            .state()
            .distance
            .map(|distance| distance.delay(from, to, &self.0.random));
        tokio::time::sleep(travel.unwrap_or_default() + self.0.random.micros(low, high)).await;
    }

    /// The delays after which a message arrives: none if it is lost, two if it is repeated.
    fn deliveries(&self, from: Host, to: Host, rpc: Rpc) -> Vec<Duration> {
        let random = &self.0.random;
        let mut state = self.state();
        let conditions = state.conditions;
        state.counts.sent += 1;

        if state.cut.contains(&(from, to)) || random.permille(conditions.lost) {
            state.counts.lost += 1;
            return Vec::new();
        }

        let (low, high) = conditions.delay;
        let mut deliveries = vec![random.micros(low, high)];
        if random.permille(conditions.repeated) {
            state.counts.repeated += 1;
            // The second message may arrive much later.
            deliveries.push(random.micros(low, high * 20));
        }

        let Some(distance) = state.distance else {
            return deliveries;
        };

        let now = Instant::now();
        let arrival = state.arrivals.entry((from, to, rpc)).or_insert(now);
        *arrival = (*arrival).max(now + distance.delay(from, to, random));
        deliveries
            .into_iter()
            .map(|delay| delay + (*arrival - now))
            .collect()
    }

    fn handler(&self, server: u64) -> Option<PeerHandler> {
        self.state().handlers.get(&server).cloned()
    }

    /// Delivers a request after `delay`, and returns the response unless it is lost.
    async fn deliver(
        self,
        from: u64,
        to: u64,
        rpc: Rpc,
        payload: Arc<[u8]>,
        delay: Duration,
    ) -> Option<Vec<u8>> {
        tokio::time::sleep(delay).await;
        let handler = self.handler(to)?;
        let response = handler.handle(rpc, &payload).await.ok()?;
        let delay = self
            .deliveries(Host::Server(to), Host::Server(from), rpc)
            .first()
            .copied()?;
        tokio::time::sleep(delay).await;
        Some(response)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

/// The transport of a server, until the server crashes.
struct ServerTransport {
    network: Network,
    from: u64,
    alive: watch::Receiver<bool>,
}

impl fmt::Debug for ServerTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTransport")
            .field("from", &self.from)
            .finish_non_exhaustive()
    }
}

impl Transport for ServerTransport {
    fn call<'a>(
        &'a self,
        target: ServerId,
        _address: Option<&'a Member>,
        rpc: Rpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, TransportError>> {
        async move {
            let refused = || TransportError::Failed("connection refused".into());
            if !*self.alive.borrow() {
                return Err(refused());
            }

            let from = Host::Server(self.from);
            let to = Host::Server(target.0);
            let deliveries = self.network.deliveries(from, to, rpc);
            if !deliveries.is_empty() && self.network.handler(target.0).is_none() {
                return Err(refused());
            }

            let payload: Arc<[u8]> = payload.into();
            let (sender, receiver) = oneshot::channel();
            let mut sender = Some(sender);

            for delay in deliveries {
                let delivered = self.network.clone().deliver(
                    self.from,
                    target.0,
                    rpc,
                    Arc::clone(&payload),
                    delay,
                );
                let sender = sender.take();

                // A message arrives even if the caller no longer waits.
                tokio::spawn(async move {
                    if let (Some(response), Some(sender)) = (delivered.await, sender) {
                        let _ = sender.send(response);
                    }
                });
            }

            let response = tokio::time::timeout(timeout, async {
                match receiver.await {
                    Ok(response) => response,
                    // The request or its response was lost.
                    Err(_) => std::future::pending().await,
                }
            });

            let response = response.await;
            if !*self.alive.borrow() {
                return Err(refused());
            }

            response.map_err(|_| TransportError::Timeout(timeout))
        }
        .boxed()
    }
}
