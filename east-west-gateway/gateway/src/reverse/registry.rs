//! The reverse sessions that other clusters have opened, and the clients that wait for a callback.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use federation_model::ClusterId;
use federation_model::cluster::MAX_GATEWAYS;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::wire::{Notice, PING_INTERVAL, Ticket};

/// Maximum number of sessions of one cluster. A gateway can have a dead one beside its successor.
pub(super) const MAX_SESSIONS: usize = 2 * MAX_GATEWAYS;
/// Maximum number of clients that wait to be sent in one session.
const MAX_QUEUED: usize = 1_024;
/// Without a callback in this time, a client is sent again, if possible in another session.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a client waits for the first session. The gateways of other clusters learn of a new
/// replica with their next ping.
const SESSION_WAIT: Duration = Duration::from_secs(5);

/// A connection that a gateway has opened for a client.
#[derive(Debug)]
pub(super) struct Callback {
    /// It changes threads, so it belongs to no runtime.
    pub(super) stream: std::net::TcpStream,
    /// What was read after its header.
    pub(super) response: Vec<u8>,
    pub(super) is_proxied: bool,
}

type Sessions = watch::Sender<Vec<Arc<Session>>>;

/// The reverse sessions of other clusters.
#[derive(Debug, Default)]
pub struct Registry {
    /// An unused entry remains until the next cluster gets one.
    clusters: Mutex<BTreeMap<ClusterId, Sessions>>,
    waiting: Mutex<HashMap<Ticket, oneshot::Sender<Callback>>>,
}

#[derive(Debug)]
struct Session {
    clients: mpsc::Sender<Notice>,
    pinged_at: Mutex<Instant>,
}

/// A session gets clients until this is dropped.
#[derive(Debug)]
pub(super) struct Registered {
    session: Arc<Session>,
    all: Sessions,
    pub(super) clients: mpsc::Receiver<Notice>,
}

impl Registry {
    /// The number of sessions of each cluster that has any.
    pub fn counts(&self) -> BTreeMap<ClusterId, usize> {
        let clusters = lock(&self.clusters);
        let counts = clusters
            .iter()
            .map(|(cluster, sessions)| (cluster.clone(), sessions.borrow().len()));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// `None` if the cluster has too many sessions.
    pub(super) fn register(&self, cluster: &ClusterId) -> Option<Registered> {
        let (sender, clients) = mpsc::channel(MAX_QUEUED);
        let session = Arc::new(Session {
            clients: sender,
            pinged_at: Instant::now().into(),
        });
        let all = self.sessions(cluster);

        let is_added = all.send_if_modified(|all| {
            let has_room = all.len() < MAX_SESSIONS;
            if has_room {
                all.push(Arc::clone(&session));
            }
            has_room
        });

        if is_added {
            Some(Registered {
                session,
                all,
                clients,
            })
        } else {
            None
        }
    }

    /// Sends the first bytes of a client to the gateways of `cluster`, until one of them calls
    /// back. `None` if it has no session.
    pub(super) async fn request_callback(
        &self,
        cluster: &ClusterId,
        hello: Bytes,
    ) -> Option<Callback> {
        let ticket = Ticket(rand::random());
        let (answer, answered) = oneshot::channel();
        lock(&self.waiting).insert(ticket, answer);

        let _waiting = Waiting {
            registry: self,
            ticket,
        };

        let mut sessions = self.sessions(cluster).subscribe();
        let ask = async {
            let mut asked = Vec::new();
            loop {
                let next = select(
                    &timeout(SESSION_WAIT, sessions.wait_for(|all| !all.is_empty()))
                        .await
                        .ok()?
                        .ok()?,
                    &asked,
                )?;

                let _busy = next.clients.try_send(Notice::client(ticket, hello.clone()));
                tokio::select! {
                    () = sleep(RETRY_DELAY) => {}
                    () = next.clients.closed() => {}
                    // A new session often replaces a dead one.
                    _ = sessions.changed(), if next.is_late() => {}
                }

                asked.push(next);
            }
        };

        tokio::select! {
            callback = answered => callback.ok(),
            none = ask => none,
        }
    }

    /// Whether the client of this notice still waits.
    pub(super) fn is_waiting(&self, notice: &Notice) -> bool {
        notice
            .client_ticket()
            .is_some_and(|ticket| lock(&self.waiting).contains_key(&ticket))
    }

    /// The client that waits for this ticket.
    pub(super) fn redeem(&self, ticket: Ticket) -> Option<oneshot::Sender<Callback>> {
        lock(&self.waiting).remove(&ticket)
    }

    fn sessions(&self, cluster: &ClusterId) -> Sessions {
        let mut clusters = lock(&self.clusters);
        if !clusters.contains_key(cluster) {
            // Each session and each waiting client holds a handle.
            clusters.retain(|_, it| it.sender_count() > 1 || it.receiver_count() > 0);
        }
        clusters.entry(cluster.clone()).or_default().clone()
    }
}

/// A random session, if possible one that pings in time and was not asked.
fn select(sessions: &[Arc<Session>], asked: &[Arc<Session>]) -> Option<Arc<Session>> {
    let was_asked = |session| asked.iter().any(|other| Arc::ptr_eq(other, session));
    sessions
        .iter()
        .min_by_key(|session| {
            (
                session.is_late(),
                was_asked(*session),
                rand::random::<u32>(),
            )
        })
        .cloned()
}

impl Session {
    fn is_late(&self) -> bool {
        lock(&self.pinged_at).elapsed() > PING_INTERVAL * 3 / 2
    }
}

impl Registered {
    pub(super) fn record_ping(&self) {
        *lock(&self.session.pinged_at) = Instant::now();
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.all
            .send_modify(|all| all.retain(|other| !Arc::ptr_eq(other, &self.session)));
    }
}

/// Ends the validity of a ticket.
struct Waiting<'a> {
    registry: &'a Registry,
    ticket: Ticket,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.registry.redeem(self.ticket);
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn client_of_a_dead_session_is_sent_in_its_successor() {
        let registry = Registry::default();
        let west = "west".parse().unwrap();
        let mut dead = registry.register(&west).unwrap();

        let successor = async {
            let ticket = dead.clients.recv().await.unwrap().client_ticket();
            assert_eq!(
                dead.clients.recv().await.unwrap().client_ticket(),
                ticket,
                "a callback can be lost"
            );

            let mut successor = registry.register(&west).unwrap();
            assert_eq!(
                successor.clients.recv().await.unwrap().client_ticket(),
                ticket
            );

            ticket.unwrap()
        };

        let ticket = tokio::select! {
            _ = registry.request_callback(&west, Bytes::new()) => panic!("the client has given up"),
            ticket = successor => ticket,
        };
        assert!(
            registry.redeem(ticket).is_none(),
            "the ticket of a client that is gone is still valid"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn silent_sessions_come_last() {
        let registry = Registry::default();
        let west = "west".parse().unwrap();
        let mut sessions = [(); 4].map(|()| registry.register(&west).unwrap());
        tokio::time::advance(PING_INTERVAL * 2).await;
        sessions[2].record_ping();

        assert!(
            registry
                .request_callback(&west, Bytes::new())
                .now_or_never()
                .is_none()
        );

        assert_eq!(
            sessions.each_mut().map(|it| it.clients.try_recv().is_ok()),
            [false, false, true, false]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_are_limited_and_clients_without_one_give_up() {
        let registry = Registry::default();
        let west = "west".parse().unwrap();
        let all = Vec::from_iter(std::iter::from_fn(|| registry.register(&west)));
        assert_eq!(all.len(), MAX_SESSIONS);

        drop(all);
        assert!(
            registry
                .request_callback(&west, Bytes::new())
                .await
                .is_none()
        );
    }

    #[tokio::test]
    async fn cluster_without_sessions_makes_room() {
        let registry = Registry::default();
        let _open = registry.register(&"west".parse().unwrap());
        for number in 0..10 {
            registry.register(&format!("ci-{number}").parse().unwrap());
        }
        assert_eq!(lock(&registry.clusters).len(), 2);
    }
}
