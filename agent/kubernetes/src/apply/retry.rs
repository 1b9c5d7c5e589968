//! When a failed write is tried again.

use std::sync::Arc;
use std::time::Duration;

use agent_mcs::Action;
use federation_kit::backoff::Backoff;
use serde::Serialize;
use tokio::time::Instant;

use super::outcome::Outcome;

/// Minimum and maximum delay after a failure. [`Backoff`] doubles the delay and adds jitter.
const FAILED: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// Delays after the second and further conflicts in a row. The first is retried at once.
const CONFLICT: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(5));
/// Delays after a rejection that may be temporary, such as one by a quota or a webhook.
const DENIED: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// Delays while the object or its namespace is missing. Usually the watches report that sooner.
const GONE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));

/// Categories of failed writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FailureReason {
    /// The API server rejects the content.
    Refused,
    /// Admission (a quota or a webhook) rejects the write for now.
    Denied,
    /// The object keeps changing while it is written.
    Conflict,
    /// The API server is overloaded.
    Overloaded,
    /// The API server failed or did not respond.
    Failed,
    /// The object or its namespace is being deleted.
    Gone,
    /// RBAC does not allow the write.
    Forbidden,
    /// The API server does not serve the kind.
    Missing,
}

/// A failed write and the condition for its next attempt.
#[derive(Debug)]
pub(super) struct RetryState {
    pub(super) reason: FailureReason,
    pub(super) message: String,
    retry: RetryWhen,
    backoff: Backoff,
    failures: u32,
}

#[derive(Debug)]
enum RetryWhen {
    /// At this time.
    Time(Instant),
    /// When another action than this is desired for the target.
    ActionChanges(Arc<Action>),
}

impl RetryState {
    /// The state after a failure; `previous` is that of the last attempt. `None` if the outcome
    /// does not delay a single target.
    pub(super) fn after(
        previous: Option<Self>,
        action: &Arc<Action>,
        outcome: &Outcome,
        now: Instant,
    ) -> Option<Self> {
        let (reason, message, (min, max)) = match outcome {
            Outcome::Done(_) | Outcome::Forbidden { .. } | Outcome::NoSuchKind => return None,
            Outcome::Conflict => (
                FailureReason::Conflict,
                "the object keeps changing",
                CONFLICT,
            ),
            Outcome::Rejected {
                message,
                later: true,
            } => (FailureReason::Denied, message.as_str(), DENIED),
            Outcome::Rejected {
                message,
                later: false,
            } => (FailureReason::Refused, message.as_str(), DENIED),
            Outcome::Gone => (
                FailureReason::Gone,
                "the object or its namespace is being deleted",
                GONE,
            ),
            Outcome::Overloaded(_) => (
                FailureReason::Overloaded,
                "the API server is overloaded",
                FAILED,
            ),
            Outcome::Failed(message) => (FailureReason::Failed, message.as_str(), FAILED),
        };

        let (mut backoff, failures) = match previous {
            Some(previous) if previous.reason == reason => {
                (previous.backoff, previous.failures.saturating_add(1))
            }
            _ => (Backoff::new(min, max), 1),
        };

        let retry = match outcome {
            Outcome::Rejected { later: false, .. } => RetryWhen::ActionChanges(Arc::clone(action)),
            // The action was based on an old version of the object. The new one is known by now, or
            // will be soon.
            Outcome::Conflict if failures == 1 => RetryWhen::Time(now),
            // Jitter on top of the server's delay, so that not all clients return at once.
            Outcome::Overloaded(Some(delay)) => {
                RetryWhen::Time(now + *delay + backoff.next_delay())
            }
            _ => RetryWhen::Time(now + backoff.next_delay()),
        };

        Some(Self {
            reason,
            message: message.to_owned(),
            retry,
            backoff,
            failures,
        })
    }

    /// Whether `action` must wait now.
    pub(super) fn blocks(&self, action: &Action, now: Instant) -> bool {
        match &self.retry {
            RetryWhen::Time(at) => now < *at,
            RetryWhen::ActionChanges(_) => self.applies_to(action),
        }
    }

    /// Whether the failure concerns `action`, and not only an earlier one for the same target.
    pub(super) fn applies_to(&self, action: &Action) -> bool {
        match &self.retry {
            RetryWhen::Time(_) => true,
            RetryWhen::ActionChanges(rejected) => **rejected == *action,
        }
    }

    /// The time of the next attempt; `None` if it depends on another action.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        match self.retry {
            RetryWhen::Time(at) => Some(at),
            RetryWhen::ActionChanges(_) => None,
        }
    }

    /// Whether to report the failure. Short conflicts and deletions resolve without help.
    pub(super) fn is_reported(&self) -> bool {
        match self.reason {
            FailureReason::Conflict => self.failures > 3,
            FailureReason::Gone => false,
            _ => true,
        }
    }
}
