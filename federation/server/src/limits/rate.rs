//! Rate limit per cluster: a token bucket each, for messages and for their bytes.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_kit::token_bucket::TokenBucket;
use federation_model::ClusterId;
use tokio::time::Instant;

use super::Limits;

/// Number of buckets above which full ones are dropped.
const MAX_IDLE_BUCKETS: usize = 1_024;

/// The token buckets of one cluster.
#[derive(Debug, Clone, Copy)]
struct ClusterBuckets {
    messages: TokenBucket,
    bytes: TokenBucket,
}

impl ClusterBuckets {
    fn new(limits: &Limits) -> Self {
        Self {
            messages: TokenBucket::new(
                limits.changes_per_second.get(),
                limits.changes_burst.get().into(),
            ),
            bytes: TokenBucket::new(limits.bytes_per_second.get(), limits.bytes),
        }
    }

    /// Takes the token for one message, or returns how long to wait.
    fn take(&mut self, now: Duration) -> Result<(), Duration> {
        self.bytes.check(now, 0)?;
        self.messages.take(now)
    }

    /// Counts the bytes of accepted messages. An excess delays the next token, so a message of any
    /// size can pass.
    fn charge(&mut self, now: Duration, bytes: usize) {
        self.bytes.charge(now, bytes as u64);
    }

    fn is_full(&self, now: Duration) -> bool {
        self.messages.is_full(now) && self.bytes.is_full(now)
    }
}

/// The token buckets of all clusters. Clones share them.
#[derive(Debug, Clone)]
pub struct RateLimiter {
    limits: Limits,
    since: Instant,
    buckets: Arc<Mutex<BTreeMap<ClusterId, ClusterBuckets>>>,
}

impl RateLimiter {
    /// All buckets are full.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            since: Instant::now(),
            buckets: Arc::default(),
        }
    }

    /// For reports, each of which is a Raft entry. An agent sends one every few seconds, and after
    /// changes.
    #[must_use]
    pub fn for_reports() -> Self {
        let [changes_per_second, changes_burst] =
            [20, 200].map(|count| NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN));
        Self::new(Limits {
            changes_per_second,
            changes_burst,
            ..Limits::default()
        })
    }

    /// Takes a token of `cluster`.
    ///
    /// # Errors
    /// How long to wait, if there is none.
    pub fn take(&self, cluster: &ClusterId) -> Result<(), Duration> {
        let now = self.since.elapsed();
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(bucket) = buckets.get_mut(cluster) {
            return bucket.take(now);
        }

        if buckets.len() >= MAX_IDLE_BUCKETS {
            buckets.retain(|_, bucket| !bucket.is_full(now));
        }

        buckets
            .entry(cluster.clone())
            .or_insert_with(|| ClusterBuckets::new(&self.limits))
            .take(now)
    }

    /// Counts the bytes of messages for which `cluster` has taken tokens.
    pub fn charge(&self, cluster: &ClusterId, bytes: usize) {
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(bucket) = buckets.get_mut(cluster) {
            bucket.charge(self.since.elapsed(), bytes);
        }
    }

    /// Waits for a token of `cluster`. Meanwhile its stream is not read, so flow control stops the
    /// agent.
    pub async fn wait(&self, cluster: &ClusterId) {
        while let Err(wait) = self.take(cluster) {
            tokio::time::sleep(wait).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn bucket_allows_burst_then_steady_rate() {
        let number = |number| NonZeroU32::new(number).unwrap();
        let limits = Limits {
            changes_per_second: number(10),
            changes_burst: number(3),
            ..Limits::default()
        };

        let mut bucket = ClusterBuckets::new(&limits);
        let taken = |bucket: &mut ClusterBuckets, now| {
            std::iter::from_fn(|| bucket.take(now).ok())
                .take(20)
                .count()
        };

        assert_eq!(taken(&mut bucket, millis(1_000)), 3);
        assert_eq!(bucket.take(millis(1_000)), Err(millis(100)));
        assert_eq!(bucket.take(millis(1_060)), Err(millis(40)));
        assert_eq!(taken(&mut bucket, millis(1_250)), 2);
        assert_eq!(bucket.take(millis(1_250)), Err(millis(50)));
        assert!(!bucket.is_full(millis(1_400)));
        assert!(bucket.is_full(millis(9_000)));
        assert_eq!(taken(&mut bucket, millis(9_000)), 3);
    }

    #[test]
    fn bytes_beyond_the_burst_delay_the_next_message() {
        let limits = Limits {
            bytes: 2_000,
            bytes_per_second: NonZeroU32::new(1_000).unwrap(),
            ..Limits::default()
        };
        let mut bucket = ClusterBuckets::new(&limits);
        bucket.charge(millis(0), 2_000);
        assert_eq!(bucket.take(millis(0)), Ok(()));

        bucket.charge(millis(0), 5_000);
        assert_eq!(bucket.take(millis(1_000)), Err(millis(4_000)));
        assert_eq!(bucket.take(millis(5_000)), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn clusters_have_separate_buckets() {
        let limits = Limits {
            changes_burst: NonZeroU32::MIN,
            ..Limits::default()
        };

        let rates = RateLimiter::new(limits);
        let east = "east".parse().unwrap();
        let west = "west".parse().unwrap();
        assert_eq!(rates.take(&east), Ok(()));
        assert!(rates.take(&east).is_err());
        assert_eq!(rates.take(&west), Ok(()));

        rates.wait(&east).await;
        assert!(rates.take(&east).is_err());
    }
}
