//! Passive health checks: a gateway ejects targets that fail, and retries them with a back-off.
//!
//! A target is ejected at its first failure. After a pause, one connection at a time retries it. A
//! success ends the ejection, except for a target that fails repeatedly: it stays ejected for a
//! minimum time that grows, so that an unstable link does not attract traffic again and again.
//! Times are relative to any fixed start.

use std::time::Duration;

/// Pause before the first retry. It doubles with each failure in a row.
const PAUSE: Duration = Duration::from_millis(250);
/// Longest pause between retries.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long other connections wait for the result of a retry.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum ejection from the third one on. It doubles with each further ejection.
const HOLD: Duration = Duration::from_secs(2);
/// Longest minimum ejection.
const LONGEST_HOLD: Duration = Duration::from_secs(60);
/// How long a target must stay without a response to be [`TargetHealth::Unresponsive`]. A busy
/// machine can stall for a moment.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(3);
/// Time without failures after which a target counts as never failed.
const MEMORY: Duration = Duration::from_secs(120);

/// How a connection to a target failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Failure {
    /// The connection was refused at once, so that a retry costs no time.
    Refused,
    /// Another target accepted first. One lost packet can cause that, so it does not prolong later
    /// ejections.
    Slow,
    /// There was no response, so that a retry costs a client the timeout.
    NoResponse,
}

/// The health of a target, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TargetHealth {
    /// It gets traffic.
    Healthy,
    /// It failed, and one connection may retry it.
    RetryDue,
    /// It failed, and gets only the connections that no other target accepts.
    LastResort,
    /// It has not responded for some time. A connection fails at once, instead of waiting for it.
    Unresponsive,
}

/// A target with recent failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailedTarget {
    state: State,
    /// Number of ejections.
    ejections: u32,
    /// When the last ejection began.
    ejected_at: Duration,
    /// Failures since then.
    failures: u32,
    /// The first failure after the last success; `None` if a success came last.
    failing_since: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// It gets no traffic until a retry at `next`.
    Ejected { failure: Failure, next: Duration },
    /// It has worked since then.
    Healthy(Duration),
}

/// The failures of a target since its last success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    last: Failure,
    is_repeated: bool,
    duration: Duration,
}

impl Outage {
    /// Whether the next connection to an endpoint will fail too.
    pub fn is_certain_for_endpoint(self) -> bool {
        (self.is_repeated && self.last == Failure::Refused) || self.is_certain_for_gateway()
    }

    /// Whether the next connection to a gateway will fail too. Its replicas can share one address,
    /// so a few refusals prove nothing.
    pub fn is_certain_for_gateway(self) -> bool {
        self.is_repeated && self.last != Failure::Slow && self.duration >= UNRESPONSIVE_AFTER
    }
}

impl FailedTarget {
    /// Ejects a target at its first failure.
    pub fn new(failure: Failure, now: Duration) -> Self {
        Self {
            state: State::Ejected {
                failure,
                next: now + PAUSE,
            },
            ejections: u32::from(failure != Failure::Slow),
            ejected_at: now,
            failures: 1,
            failing_since: Some(now),
        }
    }

    /// Records another failure.
    pub fn record_failure(&mut self, failure: Failure, now: Duration) {
        if let State::Healthy(since) = self.state {
            if now.saturating_sub(since) >= MEMORY {
                *self = Self::new(failure, now);
                return;
            }
            self.ejected_at = now;
            self.failures = 0;
        }

        let earlier = self
            .failure()
            .map(|(earlier, _)| earlier)
            .filter(|earlier| *earlier != Failure::Slow);

        if earlier.is_none() && failure != Failure::Slow {
            self.ejections = self.ejections.saturating_add(1);
        }

        let failure = if failure == Failure::Slow {
            earlier.unwrap_or(failure)
        } else {
            failure
        };

        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(now);
        let next = now + doubled(PAUSE, self.failures - 1, LONGEST_PAUSE);
        self.state = State::Ejected { failure, next };
    }

    /// Records a successful connection or probe.
    pub fn record_success(&mut self, now: Duration) {
        self.failing_since = None;

        if let State::Ejected { failure, .. } = self.state {
            let earliest = self.ejected_at + self.hold();
            self.state = if now >= earliest || failure == Failure::Slow {
                State::Healthy(now)
            } else {
                State::Ejected {
                    failure,
                    next: earliest,
                }
            };
        }
    }

    /// Records that a connection retries the target, so that others do not.
    pub fn begin_retry(&mut self, now: Duration) {
        if let State::Ejected { next, .. } = &mut self.state {
            *next = now + RETRY_TIMEOUT;
        }
    }

    /// The health at `now`.
    pub fn health(&self, now: Duration) -> TargetHealth {
        match self.state {
            State::Healthy(_) => TargetHealth::Healthy,
            State::Ejected { next, .. } if now >= next => TargetHealth::RetryDue,
            State::Ejected {
                failure: Failure::NoResponse,
                ..
            } if self
                .failing_since
                .is_some_and(|since| now >= since + UNRESPONSIVE_AFTER) =>
            {
                TargetHealth::Unresponsive
            }
            State::Ejected { .. } => TargetHealth::LastResort,
        }
    }

    /// The last failure and when the ejection began; `None` if the target is healthy.
    pub fn failure(&self) -> Option<(Failure, Duration)> {
        match self.state {
            State::Healthy(_) => None,
            State::Ejected { failure, .. } => Some((failure, self.ejected_at)),
        }
    }

    /// `None` if a success came last.
    pub fn outage(&self, now: Duration) -> Option<Outage> {
        let (last, _) = self.failure()?;
        Some(Outage {
            last,
            is_repeated: self.failures > 1,
            duration: now.saturating_sub(self.failing_since?),
        })
    }

    /// Whether its failures are old enough to forget them.
    pub fn is_outdated(&self, now: Duration) -> bool {
        matches!(self.state, State::Healthy(since) if now.saturating_sub(since) >= MEMORY)
    }

    fn hold(&self) -> Duration {
        match self.ejections {
            0..=2 => Duration::ZERO,
            more => doubled(HOLD, more - 3, LONGEST_HOLD),
        }
    }
}

fn doubled(first: Duration, times: u32, most: Duration) -> Duration {
    first
        .saturating_mul(1_u32.checked_shl(times).unwrap_or(u32::MAX))
        .min(most)
}

#[cfg(test)]
mod tests;
