//! Requests at a fixed rate, which do not wait for earlier responses. An overloaded server
//! therefore does not lower the load.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{RequestJournal, RequestRecord};
use crate::client::connection::call;

impl RequestJournal {
    /// Starts `rate` evenly spaced requests per second, each with one attempt on a new connection.
    /// The time of a request counts from when it was due, also if the load generator is late.
    pub fn start_open_loop(dial: SocketAddr, host: String, rate: NonZeroU32) -> Self {
        let entries = Arc::<Mutex<Vec<_>>>::default();
        let stop = CancellationToken::new();
        let finished = Arc::clone(&entries);
        let stopped = stop.clone();
        let mut clients = JoinSet::new();

        clients.spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_secs(1) / rate.get());

            let mut open = JoinSet::new();
            loop {
                tokio::select! {
                    due = ticks.tick(), if !stopped.is_cancelled() => {
                        open.spawn(request(dial, host.clone(), due.into_std()));
                    }
                    Some(Ok(record)) = open.join_next() => {
                        finished.lock().unwrap_or_else(PoisonError::into_inner).push(record);
                    }
                    else => return,
                }
            }
        });

        Self {
            entries,
            stop,
            clients,
        }
    }
}

async fn request(dial: SocketAddr, host: String, due: Instant) -> RequestRecord {
    let response = call(dial, &host).await;
    RequestRecord {
        client: 0,
        started: due,
        ended: Instant::now(),
        failures: response.is_err().into(),
        last_error: response.as_ref().err().map(|error| format!("{error:#}")),
        answered_by: response.ok().map(|backend| backend.cluster),
    }
}
