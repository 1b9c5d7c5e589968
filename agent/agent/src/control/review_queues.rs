//! A queue for the token reviews of each source address.
//!
//! The API server gets a limited number of reviews at a time. Without these queues, a pod would
//! wait behind all invented tokens of another.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;

/// Maximum number of concurrent reviews of one source: a quarter of those of the agent.
const MAX_REVIEWS: usize = 4;

/// The sources with running reviews. A source is a whole address, because the pods of a node share
/// an IPv6 prefix.
#[derive(Debug, Default)]
pub(super) struct ReviewQueues(Mutex<HashMap<IpAddr, Queue>>);

#[derive(Debug)]
struct Queue {
    permits: Arc<Semaphore>,
    callers: usize,
}

/// Removes the queue with its last caller, also if that is canceled.
struct Caller<'a>(&'a ReviewQueues, IpAddr);

impl ReviewQueues {
    /// Runs `review` when it is its turn among the reviews of `source`.
    pub(super) async fn run<T>(&self, source: IpAddr, review: impl Future<Output = T>) -> T {
        let (permits, _caller) = self.enter(source);
        // The semaphore is never closed.
        let _permit = permits.acquire().await;
        review.await
    }

    fn enter(&self, source: IpAddr) -> (Arc<Semaphore>, Caller<'_>) {
        let mut queues = self.lock();
        let new = || Queue {
            permits: Arc::new(Semaphore::new(MAX_REVIEWS)),
            callers: 0,
        };
        let queue = queues.entry(source).or_insert_with(new);
        queue.callers += 1;
        (Arc::clone(&queue.permits), Caller(self, source))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<IpAddr, Queue>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }
}

impl Drop for Caller<'_> {
    fn drop(&mut self) {
        let mut queues = self.0.lock();
        match queues.get_mut(&self.1) {
            Some(queue) if queue.callers > 1 => queue.callers -= 1,
            _ => drop(queues.remove(&self.1)),
        }
    }
}
