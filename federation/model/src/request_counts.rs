//! Requests that count against a limit of several pods or clusters.
//!
//! Each cluster counts its own requests, and the servers pass the numbers on. During an interval, a
//! number only grows. So messages may be lost, repeated or reordered, and the highest number is the
//! right one.

mod cluster;
mod clusterset;

use sha2::{Digest, Sha256};

use crate::UnixMillis;

pub use cluster::{ClusterCounts, Counted};
pub use clusterset::ClustersetCounts;

/// Longest interval of a limit: a day.
pub const MAX_INTERVAL_MS: u64 = 86_400_000;
/// Maximum number of counters of a cluster.
pub const MAX_COUNTERS: usize = 10_000;

/// Counts the requests in one interval of a limit. The id is a hash, so that other clusters learn
/// no names of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Counter {
    /// Identifies the limit, the client and the interval.
    pub id: [u8; 16],
    /// When the interval ends.
    pub ends: UnixMillis,
}

/// How many requests a counter has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestCount {
    pub counter: Counter,
    /// The number of requests.
    pub requests: u64,
}

impl Counter {
    /// The counter of `limit` and `client` at `now`. All clusters have the same intervals.
    pub fn new(limit: &str, client: &str, interval_ms: u64, now: UnixMillis) -> Self {
        let interval_ms = interval_ms.clamp(1, MAX_INTERVAL_MS);
        let elapsed = now.0.checked_rem(interval_ms).unwrap_or_default();
        let ends = now.plus(interval_ms.saturating_sub(elapsed));

        let mut hash = Sha256::new();
        for text in [limit, client] {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }

        for number in [interval_ms, ends.0] {
            hash.update(number.to_be_bytes());
        }

        let mut id = [0; 16];
        id.iter_mut()
            .zip(hash.finalize())
            .for_each(|(to, from)| *to = from);
        Self { id, ends }
    }
}

#[cfg(test)]
mod tests;
