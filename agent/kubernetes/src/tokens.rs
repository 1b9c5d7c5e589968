//! Reviews service-account tokens with the API server (TokenReview, authentication.k8s.io/v1), and
//! caches the results.
//!
//! Only the API server's response decides whether a token is valid; the token's own `exp` only
//! shortens the caching. The cache holds hashes, not tokens, and tokens do not appear in logs or
//! errors. What a service account may do is decided by the caller.

mod cache;
mod expiry;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use http::Method;
use kube::Client;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::call::{self, truncate};
use cache::{CachedReview, ReviewCache, ReviewOutcome};

/// Maximum length of a token in bytes. Those of Kubernetes have about 1 KiB.
const MAX_TOKEN: usize = 16 << 10;
/// Maximum number of concurrent reviews, so that many invalid tokens do not overload the API
/// server.
const MAX_CONCURRENT: usize = 16;
/// How long the review of a token that was valid may take before the last result is used.
const STALE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceAccount {
    pub namespace: String,
    pub name: String,
    /// The pod that the token is bound to.
    pub pod: Option<String>,
}

impl ServiceAccount {
    /// Parses the user name `system:serviceaccount:NAMESPACE:NAME`. `None` for other users.
    #[must_use]
    pub fn from_username(user: &str) -> Option<Self> {
        let (namespace, name) = user
            .strip_prefix("system:serviceaccount:")?
            .split_once(':')?;
        let valid = !namespace.is_empty() && !name.is_empty() && !name.contains(':');
        if !valid {
            return None;
        }

        Some(Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            pod: None,
        })
    }
}

impl fmt::Display for ServiceAccount {
    /// `namespace/name`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Why a token is rejected or could not be reviewed. The messages do not contain the token.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TokenError {
    /// The token is empty or longer than 16 KiB.
    #[error("invalid token length of {size} bytes")]
    Size {
        /// The length in bytes.
        size: usize,
    },
    /// The API server rejects it: it is invalid, of another cluster, or of a deleted pod.
    #[error("the API server rejects the token: {0}")]
    Refused(String),
    /// The API server rejects it, and its lifetime has ended.
    #[error("the token has expired")]
    Expired,
    /// The token is valid for another audience.
    #[error("the token is not for the audience {0:?}")]
    Audience(String),
    /// The token is valid, but not of a service account.
    #[error("the token does not belong to a service account")]
    NotAServiceAccount,
    /// The API server cannot be reached, or does not allow the review.
    #[error("cannot review the token with the API server")]
    Unavailable(#[source] Arc<dyn std::error::Error + Send + Sync>),
}

impl TokenError {
    /// Whether the API server has reviewed the token, so that the result may be cached.
    fn is_reviewed(&self) -> bool {
        matches!(
            self,
            Self::Refused(_) | Self::Expired | Self::Audience(_) | Self::NotAServiceAccount
        )
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the API server rejected the TokenReview ({status}): {message}; check that the agent may create tokenreviews"
)]
struct ReviewRejected {
    status: u16,
    message: String,
}

/// Reviews tokens and caches the results: valid tokens until they expire, at most 60 s; invalid
/// ones for 5 s. While the API server is down, a token that was valid stays so until it expires.
/// Concurrent reviews of the same token share one request. Clones share the cache.
#[derive(Clone)]
pub struct TokenReviewer {
    client: Client,
    cache: Arc<Mutex<ReviewCache>>,
    requests: Arc<Semaphore>,
}

impl TokenReviewer {
    /// A reviewer with an empty cache.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self {
            client,
            cache: Arc::default(),
            requests: Arc::new(Semaphore::new(MAX_CONCURRENT)),
        }
    }

    /// Returns the service account of `token`, if the API server accepts it for `audience`.
    ///
    /// # Errors
    /// [`TokenError`].
    pub async fn review(&self, token: &str, audience: &str) -> Result<ServiceAccount, TokenError> {
        if token.is_empty() || token.len() > MAX_TOKEN {
            return Err(TokenError::Size { size: token.len() });
        }

        let key = key(token, audience);

        // Not in the `match` expression, which would hold the lock for all arms.
        let cached = self.cache().find(&key);
        let review = || {
            self.clone()
                .share_review(key, token.to_owned(), audience.to_owned())
        };

        // The reviews in the background end with their requests. Only tokens that were valid start
        // one.
        match cached {
            CachedReview::Finished(result) => result,
            CachedReview::None => review().await,
            CachedReview::Due(account) => {
                tokio::spawn(review());
                Ok(account)
            }
            CachedReview::Stale(account) => {
                match timeout(STALE_TIMEOUT, tokio::spawn(review())).await {
                    Ok(Ok(result)) if !matches!(result, Err(TokenError::Unavailable(_))) => result,
                    _ => {
                        self.cache().extend(&key);
                        Ok(account)
                    }
                }
            }
        }
    }

    /// Starts a review, or waits for the pending one.
    async fn share_review(
        self,
        key: cache::Key,
        token: String,
        audience: String,
    ) -> Result<ServiceAccount, TokenError> {
        let new = self.clone().start(token, audience).boxed().shared();
        let review = self.cache().insert_pending(key, new);

        // All waiting callers drive the shared review. If one is cancelled the others continue;
        // after the last it is dropped.
        let mut waiter = ReviewWaiter {
            cache: Arc::clone(&self.cache),
            key,
            review,
        };

        let outcome = (&mut waiter.review).await;
        self.cache().finish(key, outcome.clone());
        outcome.result
    }

    async fn start(self, token: String, audience: String) -> ReviewOutcome {
        // `acquire` cannot fail, because the semaphore is never closed.
        let _permit = self.requests.acquire().await;
        let remaining = expiry::remaining(&token);
        let result = match self.request(token, audience).await {
            Err(TokenError::Refused(_)) if remaining.is_some_and(|time| time.is_zero()) => {
                Err(TokenError::Expired)
            }
            result => result,
        };

        let cache_for = match &result {
            Ok(_) => Some(remaining.unwrap_or(cache::MAX_VALID).min(cache::MAX_VALID)),
            Err(error) => {
                if error.is_reviewed() {
                    Some(cache::INVALID)
                } else {
                    None
                }
            }
        };

        ReviewOutcome {
            result,
            cache_for,
            remaining: remaining.unwrap_or_default(),
        }
    }

    async fn request(&self, token: String, audience: String) -> Result<ServiceAccount, TokenError> {
        let body = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "spec": {"token": token, "audiences": [audience]},
        });

        let body = body.to_string().into_bytes();
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";

        let response = call::call(
            &self.client,
            Method::POST,
            path,
            call::JSON,
            call::JSON,
            body,
        )
        .await;

        let response = response.map_err(|error| TokenError::Unavailable(Arc::new(error)))?;
        if !response.status.is_success() {
            let status = response.status.as_u16();
            let message = response.error_status().message;
            return Err(TokenError::Unavailable(Arc::new(ReviewRejected {
                status,
                message,
            })));
        }

        let review: Review = response
            .object()
            .map_err(|error| TokenError::Unavailable(Arc::new(error)))?;

        let status = review.status;
        if !status.authenticated {
            let mut reason = status
                .error
                .unwrap_or_else(|| "not authenticated".to_owned());
            truncate(&mut reason, 256);
            return Err(TokenError::Refused(reason));
        }

        // An authenticator without support for audiences returns none. Then the token is for the
        // API server itself.
        if !status
            .audiences
            .iter()
            .flatten()
            .any(|named| *named == audience)
        {
            return Err(TokenError::Audience(audience));
        }

        let User {
            username,
            mut extra,
        } = status.user.unwrap_or_default();

        let account = ServiceAccount::from_username(&username.unwrap_or_default())
            .ok_or(TokenError::NotAServiceAccount)?;
        let pod = extra
            .remove("authentication.kubernetes.io/pod-name")
            .and_then(|mut names| names.pop());
        Ok(ServiceAccount { pod, ..account })
    }

    fn cache(&self) -> MutexGuard<'_, ReviewCache> {
        lock(&self.cache)
    }
}

/// A poisoned lock is used anyway: no change of the cache can be left incomplete by a panic.
fn lock(cache: &Mutex<ReviewCache>) -> MutexGuard<'_, ReviewCache> {
    cache.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A caller that waits for a review. The last one to leave removes the pending review, which would
/// otherwise keep a permit without making progress.
struct ReviewWaiter {
    cache: Arc<Mutex<ReviewCache>>,
    key: cache::Key,
    review: cache::PendingReview,
}

impl Drop for ReviewWaiter {
    fn drop(&mut self) {
        lock(&self.cache).remove_abandoned(&self.key, &self.review);
    }
}

impl fmt::Debug for TokenReviewer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenReviewer")
    }
}

/// The hash includes the length of the audience, so that different pairs have different keys.
fn key(token: &str, audience: &str) -> cache::Key {
    let mut hash = Sha256::new();
    hash.update(audience.len().to_be_bytes());
    hash.update(audience);
    hash.update(token);
    hash.finalize().into()
}

#[derive(Deserialize)]
struct Review {
    #[serde(default)]
    status: ReviewStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    authenticated: bool,
    user: Option<User>,
    audiences: Option<Vec<String>>,
    error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct User {
    username: Option<String>,
    extra: BTreeMap<String, Vec<String>>,
}
