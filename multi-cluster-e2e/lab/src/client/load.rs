//! A load generator with persistent connections, which counts failed requests and closed
//! connections.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::connection::Connection;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of error messages that are kept.
const MAX_ERRORS: usize = 8;

/// What to request, and how often.
#[derive(Debug, Clone)]
pub struct LoadSpec {
    /// The address to connect to.
    pub dial: SocketAddr,
    /// The Host header.
    pub host: String,
    /// The number of connections.
    pub connections: u32,
    /// Requests per second, on all connections together.
    pub rate: u32,
}

/// The counts of a load.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadResult {
    /// Requests with status 200.
    pub answered: u64,
    /// Requests that failed or had another status.
    pub failed: u64,
    /// Connections that the server side closed.
    pub dropped: u64,
    /// When the server side closed the last of them.
    pub last_drop: Option<Instant>,
    /// The first errors.
    pub errors: Vec<String>,
}

/// A running load.
#[derive(Debug)]
pub struct Load {
    result: Arc<Mutex<LoadResult>>,
    stop: CancellationToken,
    clients: JoinSet<()>,
}

impl Load {
    /// Opens all connections, checks each with one request, and starts the load.
    pub async fn start(spec: LoadSpec) -> anyhow::Result<Self> {
        let result = Arc::new(Mutex::new(LoadResult::default()));
        let stop = CancellationToken::new();
        let mut clients = JoinSet::new();
        let pause = Duration::from_secs(1) * spec.connections / spec.rate.max(1);

        for number in 0..spec.connections {
            let mut connection = connect(&spec).await.context("the first request failed")?;
            get(&mut connection, &spec)
                .await
                .context("the first request failed")?;

            let client = Client {
                spec: spec.clone(),
                result: Arc::clone(&result),
                pause,
            };

            // Spreads the requests of all connections evenly.
            let first = pause * number / spec.connections;
            clients.spawn(client.run(connection, first, stop.clone()));
        }

        Ok(Self {
            result,
            stop,
            clients,
        })
    }

    /// The counts so far.
    pub fn result(&self) -> LoadResult {
        self.result
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Waits for the open requests, stops the load and returns its counts.
    pub async fn stop(mut self) -> LoadResult {
        self.stop.cancel();
        while self.clients.join_next().await.is_some() {}
        self.result()
    }
}

struct Client {
    spec: LoadSpec,
    result: Arc<Mutex<LoadResult>>,
    pause: Duration,
}

impl Client {
    async fn run(self, connection: Connection, first: Duration, stop: CancellationToken) {
        let mut connection = Some(connection);
        let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + first, self.pause);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = closed(&mut connection) => {
                    self.update(|result| {
                        result.dropped += 1;
                        result.last_drop = Some(Instant::now());
                    });
                    connection = None;
                    continue;
                }
                _ = ticks.tick() => {}
            }

            let response = match &mut connection {
                Some(open) => get(open, &self.spec).await,
                None => match connect(&self.spec).await {
                    Ok(mut open) => {
                        let response = get(&mut open, &self.spec).await;
                        connection = Some(open);
                        response
                    }
                    Err(error) => Err(error),
                },
            };

            self.update(|result| match &response {
                Ok(()) => result.answered += 1,
                Err(error) => {
                    result.failed += 1;
                    if result.errors.len() < MAX_ERRORS {
                        result.errors.push(format!("{error:#}"));
                    }
                }
            });
        }
    }

    fn update(&self, change: impl FnOnce(&mut LoadResult)) {
        change(&mut self.result.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Completes when an open connection is closed.
async fn closed(connection: &mut Option<Connection>) {
    match connection {
        Some(open) => open.closed().await,
        None => std::future::pending().await,
    }
}

async fn connect(spec: &LoadSpec) -> anyhow::Result<Connection> {
    Connection::open(spec.dial).await
}

async fn get(connection: &mut Connection, spec: &LoadSpec) -> anyhow::Result<()> {
    connection.get(&spec.host, REQUEST_TIMEOUT).await.map(drop)
}
