//! A token bucket. Pure: times are durations since a moment that the caller chooses.

use std::time::Duration;

/// The bucket counts in billionths of a token, so that each nanosecond adds a whole number.
const PARTS_PER_TOKEN: u128 = 1_000_000_000;

/// Refills continuously, up to its burst size.
#[derive(Debug, Clone, Copy)]
pub struct TokenBucket {
    per_second: u32,
    burst: u64,
    /// The parts that the bucket lacked at `charged_at`. In debt, they exceed the burst size.
    missing: u128,
    charged_at: Duration,
}

impl TokenBucket {
    /// A full bucket with `burst` tokens.
    #[must_use]
    pub const fn new(per_second: u32, burst: u64) -> Self {
        Self {
            per_second,
            burst,
            missing: 0,
            charged_at: Duration::ZERO,
        }
    }

    /// Takes one token.
    ///
    /// # Errors
    /// How long to wait, if there is none.
    pub fn take(&mut self, now: Duration) -> Result<(), Duration> {
        self.check(now, 1)?;
        self.charge(now, 1);
        Ok(())
    }

    /// Checks that the bucket has `tokens`. With zero, it checks that the bucket is not in debt.
    ///
    /// # Errors
    /// How long the refill of the lacking tokens takes.
    pub fn check(&self, now: Duration, tokens: u64) -> Result<(), Duration> {
        let needed = self.missing_at(now).saturating_add(parts(tokens));
        let lacking = needed.saturating_sub(parts(self.burst));
        if lacking == 0 {
            return Ok(());
        }
        if self.per_second == 0 {
            return Err(Duration::MAX);
        }

        let nanos = lacking.div_ceil(self.per_second.into());
        Err(u64::try_from(nanos).map_or(Duration::MAX, Duration::from_nanos))
    }

    /// Takes `tokens`, even if that leaves the bucket in debt.
    pub fn charge(&mut self, now: Duration, tokens: u64) {
        self.missing = self.missing_at(now).saturating_add(parts(tokens));
        // Callers read the clock before they take a lock, so times can arrive out of order.
        self.charged_at = self.charged_at.max(now);
    }

    /// Whether the bucket is like a new one, so that its owner can drop it.
    #[must_use]
    pub fn is_full(&self, now: Duration) -> bool {
        self.missing_at(now) == 0
    }

    fn missing_at(&self, now: Duration) -> u128 {
        let nanos = now.saturating_sub(self.charged_at).as_nanos();
        self.missing
            .saturating_sub(nanos * u128::from(self.per_second))
    }
}

fn parts(tokens: u64) -> u128 {
    u128::from(tokens) * PARTS_PER_TOKEN
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn bucket_has_a_token_after_the_wait_that_it_names() {
        let mut bucket = TokenBucket::new(3, 1);
        bucket.take(SECOND).unwrap();

        let refilled_at = SECOND + bucket.take(SECOND).unwrap_err();
        assert!(bucket.take(refilled_at - Duration::from_nanos(1)).is_err());
        assert_eq!(bucket.take(refilled_at), Ok(()));
    }

    #[test]
    fn earlier_time_neither_adds_nor_removes_tokens() {
        let mut bucket = TokenBucket::new(1, 2);
        assert_eq!(bucket.take(5 * SECOND), Ok(()));
        assert_eq!(bucket.take(SECOND), Ok(()));
        assert_eq!(bucket.take(5 * SECOND), Err(SECOND));
    }

    #[test]
    fn bucket_without_a_rate_never_refills() {
        let mut bucket = TokenBucket::new(0, 1);
        assert_eq!(bucket.take(SECOND), Ok(()));
        assert_eq!(bucket.take(Duration::MAX), Err(Duration::MAX));
    }
}
