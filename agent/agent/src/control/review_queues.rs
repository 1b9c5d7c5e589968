//! A queue for the token reviews of each source address.
//!
//! The API server gets a limited number of reviews at a time. Without these queues, a pod would
//! wait behind all invented tokens of another.

use std::net::IpAddr;

use federation_kit::keyed_semaphore::KeyedSemaphore;

/// Maximum number of concurrent reviews of one source: a quarter of those of the agent.
const MAX_REVIEWS: usize = 4;

/// The sources with running reviews. A source is a whole address, because the pods of a node share
/// an IPv6 prefix.
#[derive(Debug)]
pub(super) struct ReviewQueues(KeyedSemaphore<IpAddr>);

impl Default for ReviewQueues {
    fn default() -> Self {
        Self(KeyedSemaphore::new(MAX_REVIEWS))
    }
}

impl ReviewQueues {
    /// Runs `review` when it is its turn among the reviews of `source`.
    pub(super) async fn run<T>(&self, source: IpAddr, review: impl Future<Output = T>) -> T {
        let permits = self.0.get(source);
        // The semaphore is never closed.
        let _permit = permits.acquire().await;
        review.await
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_idle()
    }
}
