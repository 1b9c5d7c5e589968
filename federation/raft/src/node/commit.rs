//! Group commit: all proposals that wait while earlier entries are written go into the next entry.
//!
//! Several entries are in flight at once, so that the disks and the network work in parallel.
//! Concurrent proposals of one caller may therefore be committed in any order.
//!
//! Proposals wait in a queue for each origin, and the queues take turns. An origin gets only a part
//! of each entry and of the entries in flight, so that a cluster with many changes delays only
//! itself. A follower that forwards proposals tells the leader their origins.
//!
//! A command may be committed more than once, because a proposal is repeated when the leader fails
//! before it answers. Commands are therefore idempotent, see `federation_model::Command`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_kit::long_link::transfer_time;
use federation_model::{Batch, Command, ServerId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::fair_queue::{FairQueue, Origin, SizeLimits};
use super::propose::{PROPOSAL_BYTES, Proposal, ProposalRoute, ProposeError, QUEUE, encoded_len};
use super::time::ClustersetTime;
use super::{DiskStatus, Leadership};
use crate::metrics::Metrics;
use crate::peer::client::Network;
use crate::peer::server::FORWARD_TIMEOUT;
use crate::peer::wire::{Committed, Part, ProposeRefusal, ProposeRequest};
use crate::types::{Raft, node_id, revision_of};

/// Maximum number of encoded bytes of an entry, unless a single proposal is larger.
const ENTRY_BYTES: usize = 1024 * 1024;
/// Maximum number of encoded bytes of one origin in an entry, unless a single proposal is larger.
const SHARE_BYTES: usize = 64 * 1024;
/// Maximum number of entries in flight. With more, each entry would hold fewer proposals.
pub(super) const IN_FLIGHT: usize = 4;
/// Maximum number of entries in flight with proposals of one origin.
const IN_FLIGHT_PER_ORIGIN: usize = 2;
/// Pause before the next attempt when the leader does not commit.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Groups proposals into entries and has them committed.
pub(super) struct Committer {
    writer: Writer,
    proposals: mpsc::Receiver<Proposal>,
    /// Proposals that may be forwarded to another leader. They are never in one entry with local
    /// ones.
    forwardable: FairQueue<Proposal>,
    local: FairQueue<Proposal>,
    /// Whether `local` comes next.
    local_next: bool,
    /// Number of entries in flight by origin.
    in_flight: BTreeMap<Origin, usize>,
}

/// Commits groups of proposals, here or through the leader.
#[derive(Clone)]
pub(super) struct Writer {
    pub(super) raft: Raft,
    pub(super) network: Network,
    pub(super) leadership: watch::Receiver<Leadership>,
    /// True while this server transfers leadership; it starts no entries then.
    pub(super) paused: watch::Receiver<bool>,
    pub(super) time: ClustersetTime,
    /// A leader with a full disk commits nothing.
    pub(super) disk_status: watch::Receiver<DiskStatus>,
    pub(super) metrics: Metrics,
}

/// The result of one attempt.
enum Attempt {
    Committed(Committed),
    /// No leader has confirmed the commit.
    Retry,
    Failed(ProposeError),
}

impl Committer {
    pub(super) fn new(writer: Writer, proposals: mpsc::Receiver<Proposal>) -> Self {
        Self {
            writer,
            proposals,
            forwardable: FairQueue::new(),
            local: FairQueue::new(),
            local_next: false,
            in_flight: BTreeMap::new(),
        }
    }

    /// Commits proposals until all [`super::propose::Proposer`]s are gone.
    pub(super) async fn run(mut self) {
        let mut writing = FuturesUnordered::new();

        let mut open = true;
        while open || !writing.is_empty() || self.backlog() > 0 {
            while writing.len() < IN_FLIGHT {
                let (origins, group) = self.next_group();
                if group.is_empty() {
                    break;
                }

                let writer = self.writer.clone();
                writing.push(async move {
                    writer.commit(group).await;
                    origins
                });
            }

            tokio::select! {
                // Start entries before taking new proposals.
                biased;
                Some(origins) = writing.next() => self.finish(origins),
                first = self.proposals.recv(), if open && self.backlog() < QUEUE => match first {
                    Some(first) => self.take(first),
                    None => open = false,
                },
            }
        }
    }

    fn backlog(&self) -> usize {
        self.forwardable.len().saturating_add(self.local.len())
    }

    /// Takes `first` and all other proposals that already wait.
    fn take(&mut self, first: Proposal) {
        self.enqueue(first);
        while self.backlog() < QUEUE
            && let Ok(more) = self.proposals.try_recv()
        {
            self.enqueue(more);
        }
    }

    fn enqueue(&mut self, proposal: Proposal) {
        let queue = match proposal.route {
            ProposalRoute::Anywhere => &mut self.forwardable,
            ProposalRoute::LeaderOnly => &mut self.local,
        };
        if let Err(proposal) = queue.push(proposal.origin.clone(), proposal) {
            // The caller may have stopped waiting, here and below.
            let _ = proposal.reply.send(Err(ProposeError::Busy));
        }
    }

    /// Takes the next group with its origins. Empty if no origin may start another entry.
    fn next_group(&mut self) -> (BTreeSet<Origin>, Vec<Proposal>) {
        let Self {
            forwardable,
            local,
            in_flight,
            ..
        } = self;

        let limits = SizeLimits {
            total: ENTRY_BYTES,
            per_origin: SHARE_BYTES,
        };

        let may_start = |origin: &Origin| {
            in_flight
                .get(origin)
                .is_none_or(|entries| *entries < IN_FLIGHT_PER_ORIGIN)
        };

        let mut queues = [forwardable, local];
        if self.local_next {
            queues.reverse();
        }

        let mut group = Vec::new();
        for queue in queues {
            if group.is_empty() {
                group = queue.take(limits, |proposal| proposal.bytes, may_start);
            }
        }

        self.local_next = !self.local_next;
        let origins: BTreeSet<Origin> = group.iter().map(|(origin, _)| origin.clone()).collect();
        for origin in &origins {
            *in_flight.entry(origin.clone()).or_default() += 1;
        }

        (
            origins,
            group.into_iter().map(|(_, proposal)| proposal).collect(),
        )
    }

    fn finish(&mut self, origins: BTreeSet<Origin>) {
        for origin in origins {
            if let Some(entries) = self.in_flight.get_mut(&origin) {
                *entries = entries.saturating_sub(1);
                if *entries == 0 {
                    self.in_flight.remove(&origin);
                }
            }
        }
    }
}

impl Writer {
    /// Repeats attempts until each proposal of the group has a reply.
    async fn commit(mut self, mut group: Vec<Proposal>) {
        loop {
            let now = Instant::now();
            let (live, expired): (Vec<_>, Vec<_>) = group
                .into_iter()
                .partition(|proposal| proposal.deadline > now);
            for proposal in expired {
                let waited = now.saturating_duration_since(proposal.created);
                let _ = proposal.reply.send(Err(ProposeError::NoLeader { waited }));
            }
            group = live;

            let Some(route) = group.first().map(|proposal| proposal.route) else {
                return;
            };
            // The latest deadline applies, so that a small proposal does not make a large one start
            // again.
            let deadline = group
                .iter()
                .map(|proposal| proposal.deadline)
                .fold(now, Instant::max);

            let request = combine(&group);
            let leadership = self.leadership.borrow_and_update().clone();
            match self.attempt(&leadership, request, route, deadline).await {
                Attempt::Committed(committed) => return reply_to_all(group, committed),
                Attempt::Failed(error) => return fail_all(group, &error),
                Attempt::Retry => {
                    let pause = RETRY_PAUSE.min(deadline.saturating_duration_since(Instant::now()));
                    // A new leader ends the pause. The channel closes when this server stops.
                    if let Ok(Err(_)) = tokio::time::timeout(pause, self.leadership.changed()).await
                    {
                        return fail_all(group, &ProposeError::Stopped);
                    }
                }
            }
        }
    }

    async fn attempt(
        &self,
        leadership: &Leadership,
        request: ProposeRequest,
        route: ProposalRoute,
        deadline: Instant,
    ) -> Attempt {
        let paused = leadership.is_leader() && *self.paused.borrow();
        let leader = if paused { None } else { leadership.leader };
        match (leader, route) {
            (Some(leader), ProposalRoute::Anywhere) if leader != leadership.me => {
                self.forward(leader, request, deadline).await
            }
            (Some(_), _) if self.disk_status.borrow().low => {
                Attempt::Failed(ProposeError::DiskFull)
            }
            (Some(_), _) => self.commit_locally(request.commands, route, deadline).await,
            (None, ProposalRoute::LeaderOnly) => Attempt::Failed(ProposeError::NotLeader),
            (None, ProposalRoute::Anywhere) => Attempt::Retry,
        }
    }

    async fn commit_locally(
        &self,
        commands: Vec<Command>,
        route: ProposalRoute,
        deadline: Instant,
    ) -> Attempt {
        let batch = Arc::new(Batch {
            at: self.time.next_batch_time(),
            commands,
        });
        let started = Instant::now();

        let written = tokio::time::timeout_at(deadline, self.raft.client_write(batch)).await;
        if let Ok(Ok(response)) = &written {
            self.metrics.commit.observe(started.elapsed().as_secs_f64());
            self.metrics.changes.inc_by(response.data.0.len() as u64);
        }

        match written {
            Ok(Ok(response)) => Attempt::Committed(Committed {
                revision: revision_of(Some(&response.log_id)),
                outcomes: response.data.0,
            }),
            Ok(Err(RaftError::Fatal(error))) => {
                tracing::debug!(%error, "raft has stopped");
                Attempt::Failed(ProposeError::Stopped)
            }
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))))
                if route == ProposalRoute::Anywhere =>
            {
                Attempt::Retry
            }
            Ok(Err(RaftError::APIError(_))) => Attempt::Failed(ProposeError::NotLeader),
            // The next attempt rejects the expired proposals.
            Err(_) => Attempt::Retry,
        }
    }

    async fn forward(
        &self,
        leader: ServerId,
        request: ProposeRequest,
        deadline: Instant,
    ) -> Attempt {
        // The call itself allows for the way to the leader.
        let queued_bytes = encoded_len(&request.commands).saturating_mul(IN_FLIGHT);
        let timeout =
            FORWARD_TIMEOUT + transfer_time(self.network.round_trips.longest(), queued_bytes);
        let metrics = self.raft.server_metrics();

        let record = metrics
            .borrow()
            .membership_config
            .membership()
            .get_node(&node_id(leader))
            .cloned();

        let mut leadership = self.leadership.clone();
        let new_leader = leadership.wait_for(|seen| seen.leader.is_some_and(|now| now != leader));

        let reply = tokio::select! {
            // Prefer a reply that has arrived to a new leader.
            biased;
            reply = self.network.forward(leader, record.as_ref(), request, timeout) => reply,
            // The former leader may never reply.
            _ = new_leader => return Attempt::Retry,
            () = tokio::time::sleep_until(deadline) => return Attempt::Retry,
        };

        match reply {
            Ok(Ok(committed)) => Attempt::Committed(committed),
            Ok(Err(ProposeRefusal::TooLarge)) => Attempt::Failed(ProposeError::TooLarge {
                max: PROPOSAL_BYTES,
            }),
            Ok(Err(ProposeRefusal::DiskFull)) => Attempt::Failed(ProposeError::DiskFull),
            Ok(Err(ProposeRefusal::NotLeader | ProposeRefusal::Busy)) => Attempt::Retry,
            Err(error) => {
                tracing::debug!(%leader, error = %federation_kit::exit::chain(&error), "the leader did not reply");
                Attempt::Retry
            }
        }
    }
}

/// Combines proposals into the request for one entry.
fn combine(group: &[Proposal]) -> ProposeRequest {
    let mut commands = Vec::new();
    let mut parts = Vec::new();
    for proposal in group {
        commands.extend_from_slice(&proposal.commands);
        parts.push(Part {
            origin: proposal.origin.clone(),
            commands: proposal.commands.len(),
        });
    }

    ProposeRequest { commands, parts }
}

fn fail_all(group: Vec<Proposal>, error: &ProposeError) {
    for proposal in group {
        let _ = proposal.reply.send(Err(error.clone()));
    }
}

/// Sends each proposal the outcomes of its own commands. A reply with too few outcomes counts as
/// missing.
fn reply_to_all(group: Vec<Proposal>, committed: Committed) {
    let mut outcomes = committed.outcomes.into_iter();
    for proposal in group {
        let expected = proposal.commands.len();
        let own: Vec<_> = outcomes.by_ref().take(expected).collect();
        let reply = if own.len() == expected {
            Ok(Committed {
                revision: committed.revision,
                outcomes: own,
            })
        } else {
            Err(ProposeError::NoLeader {
                waited: proposal.created.elapsed(),
            })
        };

        let _ = proposal.reply.send(reply);
    }
}
