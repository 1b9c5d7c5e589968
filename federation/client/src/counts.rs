//! Counts requests against limits for all clusters, together with the other clusters.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_api::convert::request_counts::request_counts;
use federation_api::federation as wire;
use federation_model::UnixMillis;
use federation_model::request_counts::{ClusterCounts, Counted, Counter};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;

use crate::connect::{Connection, Connector, call};
use crate::error::ClientError;
use crate::publish::Publication;

/// How long new requests are collected before the servers learn about them.
const DELAY: Duration = Duration::from_millis(20);
/// A healthy server sends a message every second.
const LIFETIME: Duration = Duration::from_secs(3);

/// The requests to this cluster and to the others. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RequestCounts {
    counts: Arc<Mutex<ClusterCounts>>,
    counted: Arc<Notify>,
    /// Whether a limit for all clusters exists. Otherwise, no connection is needed.
    needed: watch::Sender<bool>,
    /// When the last message of a server came.
    heard_at: watch::Sender<Option<Instant>>,
}

impl RequestCounts {
    /// Counts a request, unless a limit is reached. See [`ClusterCounts::count`].
    pub fn count(
        &self,
        namespace: &str,
        limits: &[(Counter, u64, bool)],
        now: UnixMillis,
    ) -> Counted {
        let counted = self.lock().count(namespace, limits, now);
        if counted == Counted::Allowed && limits.iter().any(|(.., is_shared)| *is_shared) {
            self.counted.notify_one();
        }
        counted
    }

    /// Connects to the servers if limits for all clusters exist.
    pub fn set_needed(&self, needed: bool) {
        self.needed
            .send_if_modified(|last| std::mem::replace(last, needed) != needed);
    }

    /// Whether the requests to other clusters are known.
    pub fn is_current(&self) -> bool {
        self.heard_at
            .borrow()
            .is_some_and(|at| at.elapsed() < LIFETIME)
    }

    fn lock(&self) -> MutexGuard<'_, ClusterCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(crate) struct CountExchange {
    pub(crate) connector: Connector,
    pub(crate) publication: watch::Receiver<Arc<Publication>>,
    pub(crate) counts: RequestCounts,
}

impl CountExchange {
    pub(crate) async fn run(&self) {
        let mut connections = self.connector.connections();
        let mut needed = self.counts.needed.subscribe();
        let mut succeeded = false;

        // The sender exists as long as `self`.
        while needed.wait_for(|needed| *needed).await.is_ok() {
            let connection = connections.next(std::mem::take(&mut succeeded)).await;
            tokio::select! {
                Err(error) = self.stream(connection, &mut succeeded) => {
                    tracing::debug!(error = error.chain(), "counts not exchanged, trying the next server");
                }
                _ = needed.wait_for(|needed| !*needed) => {}
            }
        }
    }

    async fn stream(
        &self,
        connection: Connection,
        succeeded: &mut bool,
    ) -> Result<Infallible, ClientError> {
        let Connection {
            server,
            mut stub,
            activity,
        } = connection;

        let ended = || ClientError::StreamEnded {
            server: server.clone(),
        };
        let (sender, requests) = mpsc::channel(1);
        let response = stub.count(ReceiverStream::new(requests));
        self.counts.lock().resend();

        let send = async {
            loop {
                let counts = self
                    .counts
                    .lock()
                    .take_unsent()
                    .iter()
                    .map(Into::into)
                    .collect();

                let instance = self.publication.borrow().registration.instance.to_string();
                if sender
                    .send(wire::CountRequest { instance, counts })
                    .await
                    .is_err()
                {
                    return ended();
                }

                self.counts.counted.notified().await;
                sleep(DELAY).await;
            }
        };

        let receive = async {
            let mut responses = call(
                &server,
                &activity,
                self.connector.timing.response_timeout,
                response,
            )
            .await?;

            loop {
                let next = activity.timeout(LIFETIME, responses.message()).await;
                let next = next
                    .map_err(|_| ClientError::Timeout {
                        server: server.clone(),
                        limit: LIFETIME,
                    })?
                    .map_err(|status| ClientError::from_status(&server, status))?
                    .ok_or_else(ended)?;

                if let Ok(counts) = request_counts(next.counts) {
                    self.counts.lock().learn(counts);
                }

                *succeeded = true;
                self.counts.heard_at.send_replace(Some(Instant::now()));
            }
        };

        tokio::select! {
            error = send => Err(error),
            result = receive => result,
        }
    }
}
