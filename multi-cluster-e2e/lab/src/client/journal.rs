//! A load generator that records every request: its duration, its failed attempts, and the cluster
//! that answered.

mod open_loop;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use crate::backend::BackendResponse;

/// What to request, and how often.
#[derive(Debug, Clone)]
pub struct RequestJournalSpec {
    /// The address to connect to.
    pub dial: SocketAddr,
    /// The Host header.
    pub host: String,
    /// The number of clients. Each keeps its connection until it fails.
    pub clients: u32,
    /// Requests per second, by all clients together.
    pub rate: u32,
    /// Requests after which a client opens a new connection. `None`: no limit.
    pub requests_per_connection: Option<u32>,
    /// Attempts before a client gives up a request.
    pub attempts: u32,
    /// Timeout of one attempt.
    pub timeout: Duration,
}

/// One finished request.
#[derive(Debug, Clone)]
pub struct RequestRecord {
    /// The number of the client.
    pub client: u32,
    /// When the first attempt started. In an open loop, when it was due.
    pub started: Instant,
    /// When it was answered or given up.
    pub ended: Instant,
    /// Failed attempts.
    pub failures: u32,
    /// The error of the last failed attempt.
    pub last_error: Option<String>,
    /// The cluster that answered. `None` if the client gave up.
    pub answered_by: Option<String>,
}

/// Running clients and the requests that they have finished.
#[derive(Debug)]
pub struct RequestJournal {
    entries: Arc<Mutex<Vec<RequestRecord>>>,
    stop: CancellationToken,
    clients: JoinSet<()>,
}

impl RequestJournal {
    /// Opens all connections, checks each with one request that is not recorded, and starts the
    /// load.
    pub async fn start(spec: RequestJournalSpec) -> anyhow::Result<Self> {
        let entries = Arc::default();
        let stop = CancellationToken::new();
        let mut clients = JoinSet::new();
        let pause = Duration::from_secs(1) * spec.clients / spec.rate.max(1);

        for number in 0..spec.clients {
            let mut connection = Connection::open(spec.dial).await?;
            connection
                .get(&spec.host, spec.timeout)
                .await
                .context("the first request failed")?;

            let client = Client {
                spec: spec.clone(),
                number,
                connection: Some(connection),
                used: 1,
            };

            // Spreads the requests of all clients evenly.
            let first = pause * number / spec.clients;
            clients.spawn(client.run(first, pause, Arc::clone(&entries), stop.clone()));
        }

        Ok(Self {
            entries,
            stop,
            clients,
        })
    }

    /// The number of finished requests.
    pub fn len(&self) -> usize {
        self.entries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }

    /// Whether no request has finished.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The finished requests, without the first `skip`.
    pub fn since(&self, skip: usize) -> Vec<RequestRecord> {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.get(skip..).unwrap_or_default().to_vec()
    }

    /// The last `count` finished requests, or all if there are fewer.
    pub fn last(&self, count: usize) -> Vec<RequestRecord> {
        self.since(self.len().saturating_sub(count))
    }

    /// Waits for the open requests, stops the clients and returns all finished requests.
    pub async fn stop(mut self) -> Vec<RequestRecord> {
        self.stop.cancel();
        while self.clients.join_next().await.is_some() {}
        self.since(0)
    }
}

struct Client {
    spec: RequestJournalSpec,
    number: u32,
    connection: Option<Connection>,
    /// Requests sent on the present connection.
    used: u32,
}

impl Client {
    async fn run(
        mut self,
        first: Duration,
        pause: Duration,
        entries: Arc<Mutex<Vec<RequestRecord>>>,
        stop: CancellationToken,
    ) {
        let mut ticks = interval_at(tokio::time::Instant::now() + first, pause);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = ticks.tick() => {}
            }

            let entry = self.request().await;
            entries
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(entry);
        }
    }

    async fn request(&mut self) -> RequestRecord {
        let started = Instant::now();
        let mut failures = 0;
        let mut last_error = None;

        let answered_by = loop {
            match self.attempt().await {
                Ok(cluster) => break Some(cluster),
                Err(error) => {
                    // A failed connection is not used again.
                    self.connection = None;
                    failures += 1;
                    last_error = Some(format!("{error:#}"));
                    if failures >= self.spec.attempts {
                        break None;
                    }
                }
            }
        };

        RequestRecord {
            client: self.number,
            started,
            ended: Instant::now(),
            failures,
            last_error,
            answered_by,
        }
    }

    async fn attempt(&mut self) -> anyhow::Result<String> {
        let used_up = self
            .spec
            .requests_per_connection
            .is_some_and(|limit| self.used >= limit);

        // A connection that closed between two requests is replaced, and does not count as a
        // failure.
        let open = match self
            .connection
            .take()
            .filter(|connection| !used_up && !connection.is_closed())
        {
            Some(open) => open,
            None => {
                self.used = 0;
                Connection::open(self.spec.dial).await?
            }
        };

        self.used += 1;
        let body = self
            .connection
            .insert(open)
            .get(&self.spec.host, self.spec.timeout)
            .await?;
        Ok(serde_json::from_slice::<BackendResponse>(&body)?.cluster)
    }
}
