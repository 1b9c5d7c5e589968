//! Rate limit per cluster: a token bucket each, for messages and for their bytes.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_model::ClusterId;
use tokio::time::Instant;

use super::Limits;

/// Number of buckets above which full ones are dropped.
const MAX_IDLE_BUCKETS: usize = 1_024;

/// The token bucket of one cluster. Pure: times are durations since a fixed moment.
#[derive(Debug, Clone, Copy)]
pub struct TokenBucket {
    /// Time to refill one token.
    refill: Duration,
    /// Time to refill an empty bucket.
    capacity: Duration,
    /// When the bucket is full, or has been since.
    full_at: Duration,
    bytes_per_second: NonZeroU32,
    /// Time that a burst of bytes takes at this rate.
    bytes_capacity: Duration,
    /// When the rate has caught up with all charged bytes.
    bytes_paid_at: Duration,
}

impl TokenBucket {
    /// A full bucket.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        let refill = Duration::from_secs(1) / limits.changes_per_second.get();
        Self {
            refill,
            capacity: refill.saturating_mul(limits.changes_burst.get()),
            full_at: Duration::ZERO,
            bytes_per_second: limits.bytes_per_second,
            bytes_capacity: Duration::from_secs(limits.bytes) / limits.bytes_per_second.get(),
            bytes_paid_at: Duration::ZERO,
        }
    }

    /// Takes one token.
    ///
    /// # Errors
    /// How long to wait, if there is none.
    pub fn take(&mut self, now: Duration) -> Result<(), Duration> {
        let excess = self
            .bytes_paid_at
            .saturating_sub(now)
            .saturating_sub(self.bytes_capacity);
        if !excess.is_zero() {
            return Err(excess);
        }

        let full_at = self.full_at.max(now) + self.refill;
        let empty_at = now + self.capacity;
        if full_at > empty_at {
            return Err(full_at - empty_at);
        }
        self.full_at = full_at;
        Ok(())
    }

    /// Counts the bytes of accepted messages. An excess delays the next token, so a message of any
    /// size can pass.
    pub fn charge(&mut self, now: Duration, bytes: usize) {
        let cost = Duration::from_secs(bytes as u64) / self.bytes_per_second.get();
        self.bytes_paid_at = self.bytes_paid_at.max(now).saturating_add(cost);
    }

    fn is_full(&self, now: Duration) -> bool {
        self.full_at <= now && self.bytes_paid_at <= now
    }
}

/// The token buckets of all clusters. Clones share them.
#[derive(Debug, Clone)]
pub struct RateLimiter {
    limits: Limits,
    since: Instant,
    buckets: Arc<Mutex<BTreeMap<ClusterId, TokenBucket>>>,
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
            .or_insert_with(|| TokenBucket::new(&self.limits))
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

        let mut bucket = TokenBucket::new(&limits);
        let taken = |bucket: &mut TokenBucket, now| {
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
        let mut bucket = TokenBucket::new(&limits);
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
