//! A client without a proxy, as an independent truth for the figures of Isthmus. Each call resolves
//! the name and opens a connection, and no call waits for the one before.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::backend::BackendResponse;
use crate::lab::Lab;
use crate::samples::NAMESPACE;
use crate::topology::SERVICE_PORT;

const INTERVAL: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// One finished call.
#[derive(Debug, Clone)]
pub struct Call {
    pub started: SystemTime,
    /// `None` if it failed.
    pub served_by: Option<String>,
    /// Such a call can have reached a server.
    pub has_timed_out: bool,
    /// Of a successful call, in both directions.
    pub bytes: u64,
}

/// Calls a service five times a second, until it is stopped or dropped.
#[derive(Debug)]
pub struct Caller {
    calls: Arc<Mutex<Vec<Call>>>,
    stop: DropGuard,
    task: JoinHandle<()>,
}

/// What a caller calls.
#[derive(Debug)]
struct Target {
    lab: Arc<Lab>,
    cluster: String,
    host: String,
}

impl Caller {
    pub fn start(lab: &Arc<Lab>, cluster: &str, service: &str) -> Self {
        let target = Target {
            lab: Arc::clone(lab),
            cluster: cluster.to_owned(),
            host: format!("{service}.{NAMESPACE}.svc.clusterset.local"),
        };

        let calls = Arc::default();
        let stop = CancellationToken::new();
        let task = tokio::spawn(run(target.into(), Arc::clone(&calls), stop.clone()));
        Self {
            calls,
            stop: stop.drop_guard(),
            task,
        }
    }

    /// The finished calls that began at `since` or later, in the order of their start.
    pub fn calls_since(&self, since: SystemTime) -> Vec<Call> {
        sorted_since(&self.calls, since)
    }

    /// Whether `cluster` has served the last ten calls.
    pub fn is_served_by(&self, cluster: &str) -> bool {
        let calls = self.calls_since(SystemTime::UNIX_EPOCH);
        let is_served = |call: &Call| call.served_by.as_deref() == Some(cluster);
        calls
            .last_chunk::<10>()
            .is_some_and(|last| last.iter().all(is_served))
    }

    /// Waits for the open calls, and returns all calls.
    pub async fn stop(self) -> anyhow::Result<Vec<Call>> {
        drop(self.stop);
        self.task.await?;
        Ok(sorted_since(&self.calls, SystemTime::UNIX_EPOCH))
    }
}

/// The time from each failed call to the next call.
pub fn unavailable_time(calls: &[Call]) -> Duration {
    let pairs = calls.iter().zip(calls.iter().skip(1));
    let failed = pairs.filter(|(call, _)| call.served_by.is_none());
    failed
        .filter_map(|(call, next)| next.started.duration_since(call.started).ok())
        .sum()
}

/// The longest time in which all calls have failed.
pub fn longest_outage(calls: &[Call]) -> Duration {
    let runs = calls.split_inclusive(|call| call.served_by.is_some());
    runs.map(unavailable_time).max().unwrap_or_default()
}

fn sorted_since(calls: &Mutex<Vec<Call>>, since: SystemTime) -> Vec<Call> {
    let mut calls = calls.lock().unwrap_or_else(PoisonError::into_inner).clone();
    calls.retain(|call| call.started >= since);
    calls.sort_by_key(|call| call.started);
    calls
}

async fn run(target: Arc<Target>, calls: Arc<Mutex<Vec<Call>>>, stop: CancellationToken) {
    let mut open = JoinSet::new();
    let mut ticks = tokio::time::interval(INTERVAL);

    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        while open.try_join_next().is_some() {}
        open.spawn(record(Arc::clone(&target), Arc::clone(&calls)));
    }
    open.join_all().await;
}

async fn record(target: Arc<Target>, calls: Arc<Mutex<Vec<Call>>>) {
    let mut call = Call {
        started: SystemTime::now(),
        served_by: None,
        has_timed_out: false,
        bytes: 0,
    };

    match tokio::time::timeout(CALL_TIMEOUT, send(&target)).await {
        Ok(Ok((cluster, bytes))) => {
            call.served_by = Some(cluster);
            call.bytes = bytes;
        }
        Ok(Err(_)) => {}
        Err(_) => call.has_timed_out = true,
    }

    calls
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .push(call);
}

/// Returns the cluster that has responded, and the bytes.
async fn send(Target { lab, cluster, host }: &Target) -> anyhow::Result<(String, u64)> {
    let addresses = lab.dig(cluster, host, "A").await?.addresses();
    let address = addresses.first().context("the name has no address")?;
    let mut stream = TcpStream::connect((*address, SERVICE_PORT)).await?;

    let request = format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;

    let (_, body) = response.split_once("\r\n\r\n").context("no response")?;
    let backend: BackendResponse = serde_json::from_str(body)?;
    Ok((backend.cluster, (request.len() + response.len()) as u64))
}
