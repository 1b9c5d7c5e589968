//! Decides which reference to read next. Pure.
//!
//! Namespaces take turns. New references, refreshes and retries have separate slots, so reads that
//! get no answer delay no others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use agent_translate::ingress::contents::{Reference, References};
use tokio::time::Instant;

/// Time after which a reference without an answer counts as invalid.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);
/// Time between two reads of an object, at least.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same for each object, so that many objects cause about ten reads per second.
const INTERVAL_PER_OBJECT: Duration = Duration::from_millis(100);
/// Pause after a read without an answer, and before a missing object is read again: it is often
/// created after the Gateway.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of concurrent reads of each [`Attempt`], and the share of one namespace.
const MAX_RUNNING: usize = 16;
const MAX_RUNNING_PER_NAMESPACE: usize = 4;

/// A reference, and the namespace of the resource that names it.
pub(super) type Request = (Arc<str>, Reference);

/// Why a reference is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Attempt {
    First,
    Refresh,
    /// The last read got no answer.
    Retry,
}

/// How a read ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Found,
    /// The object does not exist, or the agent may not read it.
    Missing,
    /// The API server failed or was too slow.
    NoAnswer,
    /// There is no connection to the API server.
    Unreachable,
}

/// The reads of one namespace for one kind of attempt.
#[derive(Debug, Default)]
struct Queue {
    due: BTreeSet<(Instant, Reference)>,
    running: usize,
    /// When it started its last read.
    turn: u64,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    wanted: References,
    running: BTreeSet<Request>,
    queues: BTreeMap<Attempt, BTreeMap<Arc<str>, Queue>>,
    /// The minimum time in which each namespace may read all its references.
    rounds: BTreeMap<Arc<str>, Duration>,
    /// The earliest first.
    deadlines: VecDeque<(Instant, Request)>,
    /// No deadline ends before this time.
    postponed_until: Option<Instant>,
    turns: u64,
}

impl Schedule {
    /// Sets the references to read, and returns those that no namespace needs any longer.
    pub(super) fn update(&mut self, wanted: References, now: Instant) -> Vec<Reference> {
        let last = std::mem::replace(&mut self.wanted, wanted);
        for request in self.wanted.difference(&last).cloned().collect::<Vec<_>>() {
            self.deadlines.push_back((now + DEADLINE, request.clone()));
            if !self.running.contains(&request) {
                self.queue(Attempt::First, &request.0)
                    .due
                    .insert((now, request.1));
            }
        }

        self.deadlines
            .retain(|(_, request)| self.wanted.contains(request));

        for queues in self.queues.values_mut() {
            queues.retain(|namespace, queue| {
                queue.due.retain(|(_, reference)| {
                    self.wanted
                        .contains(&(namespace.clone(), reference.clone()))
                });
                queue.running > 0 || !queue.due.is_empty()
            });
        }

        self.rounds = rounds(&self.wanted);
        let needed: BTreeSet<_> = self.wanted.iter().map(|(_, reference)| reference).collect();
        last.into_iter()
            .map(|(_, reference)| reference)
            .filter(|reference| !needed.contains(reference))
            .collect()
    }

    /// Takes a read that can start now.
    pub(super) fn start(&mut self, now: Instant) -> Option<(Attempt, Request)> {
        let due = self
            .available()
            .filter(|(at, ..)| *at <= now)
            .min_by_key(|(.., queue)| queue.turn);
        let (attempt, namespace) =
            due.map(|(_, attempt, namespace, _)| (attempt, namespace.clone()))?;
        self.turns += 1;

        let turn = self.turns;
        let queue = self.queue(attempt, &namespace);

        // The newest reference does not wait for the backlog of its namespace.
        let (_, reference) = if attempt == Attempt::First {
            queue.due.pop_last()
        } else {
            queue.due.pop_first()
        }?;

        queue.running += 1;
        queue.turn = turn;
        self.running.insert((namespace.clone(), reference.clone()));
        Some((attempt, (namespace, reference)))
    }

    /// Plans the next read of the reference. Returns whether it is still wanted.
    pub(super) fn finish(
        &mut self,
        attempt: Attempt,
        request: &Request,
        outcome: Outcome,
        now: Instant,
    ) -> bool {
        let (namespace, reference) = request;
        self.running.remove(request);
        self.queue(attempt, namespace).running -= 1;

        // An outage says nothing about one reference, and must not take the certificates from all
        // gateways.
        if outcome == Outcome::Unreachable {
            self.postponed_until = Some(now + DEADLINE);
        }

        if !self.wanted.contains(request) {
            return false;
        }

        let round = self.rounds.get(namespace).copied().unwrap_or_default();
        let (next, pause) = match outcome {
            Outcome::Found => (Attempt::Refresh, INTERVAL.max(round)),
            Outcome::Missing => (Attempt::Refresh, RETRY.max(round)),
            Outcome::NoAnswer | Outcome::Unreachable => (Attempt::Retry, RETRY),
        };

        self.queue(next, namespace)
            .due
            .insert((now + pause, reference.clone()));
        true
    }

    /// Takes a reference whose deadline has ended. It may have been read in the meantime.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Reference> {
        if self.next_deadline()? > now {
            return None;
        }
        self.deadlines
            .pop_front()
            .map(|(_, (_, reference))| reference)
    }

    /// When the next read can start, or the next deadline ends.
    pub(super) fn next_event(&self) -> Option<Instant> {
        self.available()
            .map(|(at, ..)| at)
            .chain(self.next_deadline())
            .min()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let (at, _) = self.deadlines.front()?;
        self.postponed_until.max(Some(*at))
    }

    /// The queues that have a free slot, with the time of their next read.
    fn available(&self) -> impl Iterator<Item = (Instant, Attempt, &Arc<str>, &Queue)> {
        let has_slot = |queues: &BTreeMap<_, Queue>| {
            queues.values().map(|queue| queue.running).sum::<usize>() < MAX_RUNNING
        };

        self.queues
            .iter()
            .filter(move |(_, queues)| has_slot(queues))
            .flat_map(|(attempt, queues)| {
                let free = queues
                    .iter()
                    .filter(|(_, queue)| queue.running < MAX_RUNNING_PER_NAMESPACE);
                free.filter_map(|(namespace, queue)| {
                    Some((queue.due.first()?.0, *attempt, namespace, queue))
                })
            })
    }

    fn queue(&mut self, attempt: Attempt, namespace: &Arc<str>) -> &mut Queue {
        self.queues
            .entry(attempt)
            .or_default()
            .entry(namespace.clone())
            .or_default()
    }
}

/// Shares the rate of reads. For each namespace, another one counts with at most as many references
/// as it has itself.
fn rounds(wanted: &References) -> BTreeMap<Arc<str>, Duration> {
    let mut counts: BTreeMap<_, u32> = BTreeMap::new();
    for (namespace, _) in wanted {
        *counts.entry(namespace).or_default() += 1;
    }

    let round = |own: u32| {
        INTERVAL_PER_OBJECT.saturating_mul(counts.values().map(|other| own.min(*other)).sum())
    };
    counts
        .iter()
        .map(|(namespace, own)| (Arc::clone(namespace), round(*own)))
        .collect()
}
