//! The queue of writes. It has no I/O and no tasks; the current time is passed in.
//!
//! Invariants: one write of an object at a time, and [`MAX_IN_FLIGHT`] in all; new actions replace
//! all queued ones; a completed write is not repeated unless it is queued again; low priorities
//! leave room for high ones.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use agent_mcs::{Action, Object, ObservedObjects, Rejections};
use tokio::time::Instant;

use super::outcome::Outcome;
use super::retry::{FailureReason, RetryState};
use super::status::{ApplyStatus, FailedWrite, PausedWrites};
use super::target::{Kind, Part, Priority, QueueKey, WriteTarget};
use super::write_conflicts::WriteConflicts;

/// Maximum number of concurrent writes.
pub(super) const MAX_IN_FLIGHT: usize = 32;
/// Maximum number of concurrent writes with a low priority. More would load the API server, and
/// start imports that then wait for each other.
const MAX_LOW_IN_FLIGHT: usize = 8;
/// How long a kind of writes is paused after the API server denied permission.
const FORBIDDEN_PAUSE: Duration = Duration::from_secs(30);
/// How long writes of a kind that is not served are paused. Usually the watches report the CRD
/// sooner.
const NO_SUCH_KIND_PAUSE: Duration = Duration::from_secs(60);

/// Queued, running and delayed writes.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    /// Writes that can start as soon as there is room.
    ready: BTreeMap<QueueKey, Arc<Action>>,
    /// Writes that wait for a time or for other content.
    delayed: BTreeMap<QueueKey, Arc<Action>>,
    in_flight: HashMap<Object, Priority>,
    retries: HashMap<WriteTarget, RetryState>,
    pauses: BTreeMap<(Kind, Part), Pause>,
    conflicts: WriteConflicts,
}

/// A pause of one kind of writes.
#[derive(Debug)]
struct Pause {
    until: Instant,
    reason: FailureReason,
    message: String,
}

/// A problem to report after a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WriteProblem {
    /// Another field manager keeps changing the object.
    Conflict(Object),
    /// The API server rejects the content.
    Rejected(Object, String),
    /// A permission is missing.
    Forbidden(String),
}

impl WorkQueue {
    /// Replaces all queued writes. Running ones continue.
    pub(super) fn replace(
        &mut self,
        actions: Vec<Action>,
        observed: &ObservedObjects,
        now: Instant,
    ) {
        let mut old = std::mem::take(&mut self.ready);
        old.append(&mut self.delayed);

        for action in actions {
            let mut key = QueueKey::of(&action, observed);
            if self.retries.contains_key(&key.target) {
                key = key.after_failure();
            }

            // An equal action keeps its allocation, which makes comparing it with a rejected one
            // cheap.
            let action = match old.remove(&key) {
                Some(queued) if *queued == action => queued,
                _ => Arc::new(action),
            };
            self.ready.insert(key, action);
        }

        let ready = &self.ready;
        let in_flight = &self.in_flight;
        let targets: HashSet<&WriteTarget> = ready.keys().map(|key| &key.target).collect();
        self.retries
            .retain(|target, _| targets.contains(target) || in_flight.contains_key(&target.object));
        self.pauses.retain(|_, pause| now < pause.until);
        self.conflicts.prune(now);
    }

    /// Ends the pauses for missing kinds, after the API server's capabilities changed.
    pub(super) fn capabilities_changed(&mut self) {
        self.pauses
            .retain(|_, pause| pause.reason != FailureReason::Missing);
        self.ready.append(&mut self.delayed);
    }

    /// Takes the next write and marks it as running. `None` if there is no room, or nothing may be
    /// written now.
    pub(super) fn next(&mut self, now: Instant) -> Option<Arc<Action>> {
        if self.in_flight.len() >= MAX_IN_FLIGHT {
            return None;
        }

        let mut blocked = Vec::new();
        let mut found = None;

        for (key, action) in &self.ready {
            if !self.has_room(key.priority) {
                break;
            }
            if self.in_flight.contains_key(&key.target.object) {
                continue;
            }

            if self.is_blocked(&key.target, action, now) {
                blocked.push(key.clone());
                continue;
            }

            found = Some(key.clone());
            break;
        }

        for key in blocked {
            if let Some(action) = self.ready.remove(&key) {
                self.delayed.insert(key, action);
            }
        }

        let key = found?;
        let action = self.ready.remove(&key)?;
        self.in_flight.insert(key.target.object, key.priority);
        Some(action)
    }

    /// Retries can hang, as with a broken admission webhook. So they take no room from other writes.
    fn has_room(&self, priority: Priority) -> bool {
        let competitors = self.in_flight.values().filter(|other| {
            other.is_low() && (priority == Priority::Retry || **other != Priority::Retry)
        });
        !priority.is_low() || competitors.count() < MAX_LOW_IN_FLIGHT
    }

    /// Records the outcome of a write, and returns a problem that should be reported.
    pub(super) fn complete(
        &mut self,
        action: &Arc<Action>,
        outcome: &Outcome,
        now: Instant,
    ) -> Option<WriteProblem> {
        let target = WriteTarget::of(action);
        let key = QueueKey {
            priority: self.in_flight.remove(&target.object)?,
            target: target.clone(),
        };
        let previous = self.retries.remove(&target);
        let previous_reason = previous.as_ref().map(|retry| retry.reason);

        if let Some(retry) = RetryState::after(previous, action, outcome, now) {
            self.retries.insert(target.clone(), retry);
        }

        match outcome {
            Outcome::Done(_) => {
                // The same action may have been queued again while the write was running.
                for queue in [&mut self.ready, &mut self.delayed] {
                    if queue.get(&key).is_some_and(|queued| queued == action) {
                        queue.remove(&key);
                    }
                }

                if self.conflicts.record(&target, action, now) {
                    return Some(WriteProblem::Conflict(target.object));
                }
            }
            _ => {
                // Queue it again, unless there is a newer action for the target.
                let mut queued = self.ready.keys().chain(self.delayed.keys());
                if !queued.any(|other| other.target == target) {
                    self.ready.insert(key.after_failure(), Arc::clone(action));
                }
            }
        }

        match outcome {
            Outcome::Forbidden { verb } => {
                let message = missing_permission(&target, verb);
                let known = self.pause(
                    &target,
                    FORBIDDEN_PAUSE,
                    FailureReason::Forbidden,
                    &message,
                    now,
                );

                if known {
                    None
                } else {
                    Some(WriteProblem::Forbidden(message))
                }
            }
            Outcome::NoSuchKind => {
                let message = "the API server does not serve this kind; install its CRD";
                self.pause(
                    &target,
                    NO_SUCH_KIND_PAUSE,
                    FailureReason::Missing,
                    message,
                    now,
                );
                None
            }
            Outcome::Rejected { message, .. } => {
                let known = matches!(
                    previous_reason,
                    Some(FailureReason::Refused | FailureReason::Denied)
                );

                if known {
                    None
                } else {
                    Some(WriteProblem::Rejected(target.object, message.clone()))
                }
            }
            _ => None,
        }
    }

    /// Objects that the API server rejects, with its messages.
    pub(super) fn rejected(&self) -> Rejections {
        let is_rejected = |(target, retry): &(&WriteTarget, &RetryState)| {
            target.part == Part::object
                && matches!(retry.reason, FailureReason::Refused | FailureReason::Denied)
        };
        self.retries
            .iter()
            .filter(is_rejected)
            .map(|(target, retry)| (target.object.clone(), retry.message.clone()))
            .collect()
    }

    /// Pauses all writes of the target's kind and part. Returns whether they were paused before.
    fn pause(
        &mut self,
        target: &WriteTarget,
        duration: Duration,
        reason: FailureReason,
        message: &str,
        now: Instant,
    ) -> bool {
        let pause = Pause {
            until: now + duration,
            reason,
            message: message.to_owned(),
        };
        self.pauses
            .insert((target.kind(), target.part), pause)
            .is_some()
    }

    /// The earliest time at which a delayed write can start.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let times = self
            .delayed
            .iter()
            .filter_map(|(key, action)| self.retry_at(&key.target, action));
        times.min()
    }

    /// Moves delayed writes whose time has come to the ready ones.
    pub(super) fn wake(&mut self, now: Instant) {
        let delayed = std::mem::take(&mut self.delayed);
        for (key, action) in delayed {
            let blocked = self.is_blocked(&key.target, &action, now);
            let queue = if blocked {
                &mut self.delayed
            } else {
                &mut self.ready
            };
            queue.insert(key, action);
        }
    }

    /// Whether all writes are done, apart from those that cannot succeed for now.
    pub(super) fn is_settled(&self) -> bool {
        self.in_flight.is_empty()
            && self.ready.is_empty()
            && self
                .delayed
                .keys()
                .all(|key| self.cannot_succeed(&key.target))
    }

    fn cannot_succeed(&self, target: &WriteTarget) -> bool {
        let rejected = self.retries.get(target).is_some_and(|retry| {
            matches!(retry.reason, FailureReason::Refused | FailureReason::Gone)
        });
        rejected
            || self.pauses.contains_key(&(target.kind(), target.part))
            || self.conflicts.targets().any(|other| other == target)
    }

    fn is_blocked(&self, target: &WriteTarget, action: &Action, now: Instant) -> bool {
        let paused = self
            .pauses
            .get(&(target.kind(), target.part))
            .is_some_and(|pause| now < pause.until);

        paused
            || self
                .retries
                .get(target)
                .is_some_and(|retry| retry.blocks(action, now))
            || self.conflicts.blocks(target, action, now)
    }

    fn retry_at(&self, target: &WriteTarget, action: &Action) -> Option<Instant> {
        let retry = self
            .retries
            .get(target)
            .filter(|retry| retry.applies_to(action));
        if retry.is_some_and(|retry| retry.retry_at().is_none()) {
            return None;
        }

        let pause = self
            .pauses
            .get(&(target.kind(), target.part))
            .map(|pause| pause.until);
        let conflict = self.conflicts.retry_at(target, action);
        [pause, retry.and_then(RetryState::retry_at), conflict]
            .into_iter()
            .flatten()
            .max()
    }

    /// The state for `/status`, with at most `limit` objects in each list. Unmanaged objects are
    /// not included.
    pub(super) fn status(&self, limit: usize) -> ApplyStatus {
        let mut failed: Vec<(&WriteTarget, &RetryState)> = self
            .retries
            .iter()
            .filter(|(_, retry)| retry.is_reported())
            .collect();
        failed.sort_by_key(|(target, _)| *target);

        let more = failed.len().saturating_sub(limit);

        let failing = failed
            .into_iter()
            .take(limit)
            .map(|(target, retry)| FailedWrite {
                object: target.object.to_string(),
                part: target.part,
                reason: retry.reason,
                message: retry.message.clone(),
            });

        let conflicts: BTreeSet<&Object> = self
            .conflicts
            .targets()
            .map(|target| &target.object)
            .collect();

        let paused = self
            .pauses
            .iter()
            .map(|((kind, part), pause)| PausedWrites {
                kind: *kind,
                part: *part,
                reason: pause.reason,
                message: pause.message.clone(),
            });

        ApplyStatus {
            pending: self.ready.len() + self.delayed.len(),
            in_flight: self.in_flight.len(),
            failing: failing.collect(),
            more,
            paused: paused.collect(),
            write_conflicts: conflicts
                .into_iter()
                .take(limit)
                .map(ToString::to_string)
                .collect(),
            ..ApplyStatus::default()
        }
    }
}

/// Names the missing rule as `kubectl` does.
fn missing_permission(target: &WriteTarget, verb: &str) -> String {
    let (resource, group) = target.kind().resource();
    let sub = if target.part == Part::status {
        "/status"
    } else {
        ""
    };
    let dot = if group.is_empty() { "" } else { "." };
    format!("the agent's ClusterRole lacks the verb {verb:?} for {resource}{sub}{dot}{group}")
}

#[cfg(test)]
mod tests;
