//! The cache of finished and pending token reviews.

use std::collections::HashMap;
use std::time::Duration;

use federation_kit::fair_pool::{EntryId, FairPool};
use futures::future::{BoxFuture, Shared};
use tokio::time::Instant;

use super::{ServiceAccount, TokenError};

/// SHA-256 of audience and token.
pub(super) type Key = [u8; 32];
/// A pending review, shared by all callers that wait for it.
pub(super) type PendingReview = Shared<BoxFuture<'static, ReviewOutcome>>;

/// Maximum time for which a valid token is cached. A token of a deleted pod may be accepted for
/// this long.
pub(super) const MAX_VALID: Duration = Duration::from_secs(60);
/// The same while the API server is down.
const MAX_STALE: Duration = Duration::from_secs(3_600);
/// How long an invalid token is cached.
pub(super) const INVALID: Duration = Duration::from_secs(5);
/// Maximum number of finished reviews, and of pending ones.
pub(super) const MAX_ENTRIES: usize = 16_384;
/// A token that is in use is reviewed again this long before its entry expires, so that no request
/// waits.
const REFRESH_AHEAD: Duration = Duration::from_secs(10);

/// A finished review.
#[derive(Clone)]
pub(super) struct ReviewOutcome {
    pub(super) result: Result<ServiceAccount, TokenError>,
    /// How long to cache the result; `None` if the API server did not review the token.
    pub(super) cache_for: Option<Duration>,
    /// Time until the token expires; zero if it is unknown.
    pub(super) remaining: Duration,
}

struct FinishedReview {
    result: Result<ServiceAccount, TokenError>,
    refresh_at: Instant,
    expires: Instant,
    token_expires: Instant,
    entry: EntryId,
}

/// A lookup in the cache.
pub(super) enum CachedReview {
    /// The review is finished.
    Finished(Result<ServiceAccount, TokenError>),
    /// The token is valid, and the caller must start its next review.
    Due(ServiceAccount),
    /// The token was valid at its last review and has not expired.
    Stale(ServiceAccount),
    /// There is no result.
    None,
}

/// Holds at most [`MAX_ENTRIES`] reviews of each kind.
#[derive(Default)]
pub(super) struct ReviewCache {
    finished: HashMap<Key, FinishedReview>,
    /// The finished reviews by the namespace of their account. Invalid tokens have none.
    owners: FairPool<Option<String>, Key>,
    pending: HashMap<Key, PendingReview>,
}

impl ReviewCache {
    pub(super) fn find(&mut self, key: &Key) -> CachedReview {
        let now = Instant::now();

        match self.finished.get_mut(key) {
            Some(FinishedReview {
                result: Ok(account),
                refresh_at,
                expires,
                ..
            }) if (*refresh_at..*expires).contains(&now) => {
                *refresh_at = *expires;
                return CachedReview::Due(account.clone());
            }
            Some(review) if now < review.expires => {
                return CachedReview::Finished(review.result.clone());
            }
            Some(FinishedReview {
                result: Ok(account),
                token_expires,
                ..
            }) if now < *token_expires => {
                return CachedReview::Stale(account.clone());
            }
            _ => self.remove(key),
        }

        CachedReview::None
    }

    /// Adds a pending review, and returns the one to wait for: an existing one of the same token,
    /// if there is one. If the cache is full, the review is not shared.
    pub(super) fn insert_pending(&mut self, key: Key, new: PendingReview) -> PendingReview {
        if let Some(review) = self.pending.get(&key) {
            return review.clone();
        }
        if self.pending.len() < MAX_ENTRIES {
            self.pending.insert(key, new.clone());
        }
        new
    }

    /// Removes a pending review if the caller that leaves was the last one to wait for it.
    pub(super) fn remove_abandoned(&mut self, key: &Key, review: &PendingReview) {
        // The cache and the leaving caller have one handle each. A finished review has no count.
        let is_last = review.strong_count().is_some_and(|count| count <= 2);
        let is_cached = self
            .pending
            .get(key)
            .is_some_and(|cached| cached.ptr_eq(review));

        if is_last && is_cached {
            self.pending.remove(key);
        }
    }

    /// Stores a result. All waiting callers call this; only the first call has an effect.
    pub(super) fn finish(
        &mut self,
        key: Key,
        ReviewOutcome {
            result,
            cache_for,
            remaining,
        }: ReviewOutcome,
    ) {
        if self.pending.remove(&key).is_none() {
            return;
        }
        let Some(cache_for) = cache_for.filter(|duration| !duration.is_zero()) else {
            return;
        };

        let now = Instant::now();
        self.remove(&key);

        if self.finished.len() >= MAX_ENTRIES {
            let Some(victim) = self.select_victim(result.is_ok(), now) else {
                return;
            };
            self.remove(&victim);
        }

        let entry = self.owners.insert(
            result
                .as_ref()
                .ok()
                .map(|account| account.namespace.clone()),
            key,
        );

        let refresh_at = now + cache_for.checked_sub(REFRESH_AHEAD).unwrap_or(cache_for);
        let token_expires = now + remaining.min(MAX_STALE);

        self.finished.insert(
            key,
            FinishedReview {
                result,
                refresh_at,
                expires: now + cache_for,
                token_expires,
                entry,
            },
        );
    }

    /// An expired review, an invalid token, or for a valid token the oldest one of the namespace
    /// with the most.
    fn select_victim(&self, is_for_valid: bool, now: Instant) -> Option<Key> {
        let oldest_of = |owner| self.owners.owned_by(owner).next().map(|(_, key)| *key);
        let has_expired = |key: &Key| {
            self.finished
                .get(key)
                .is_some_and(|old| now >= old.expires.max(old.token_expires))
        };

        let expired = self
            .owners
            .iter()
            .next()
            .map(|(_, key)| *key)
            .filter(has_expired);

        match expired.or_else(|| oldest_of(&None)) {
            None if is_for_valid => oldest_of(self.owners.largest_owner()?),
            found => found,
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(review) = self.finished.remove(key) {
            self.owners.remove(review.entry);
        }
    }

    /// Keeps a stale result for a short time, so that not every request waits for an API server
    /// that is down.
    pub(super) fn extend(&mut self, key: &Key) {
        if let Some(review) = self
            .finished
            .get_mut(key)
            .filter(|review| review.result.is_ok())
        {
            review.expires = review.token_expires.min(Instant::now() + REFRESH_AHEAD);
            review.refresh_at = review.expires;
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> (usize, usize) {
        (self.finished.len(), self.pending.len())
    }
}
