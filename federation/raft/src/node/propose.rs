//! The queue of writes. Proposals of this server's services and of followers wait here until they
//! are committed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use federation_kit::long_link::{stall_time, transfer_time};
use federation_model::Command;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::commit::IN_FLIGHT;
use super::fair_queue::Origin;
use crate::peer::round_trips::RoundTrips;
use crate::peer::wire::Committed;

/// Maximum number of proposals that wait in the channel, and as many in the committer's queues.
pub(super) const QUEUE: usize = 4_096;
/// Maximum number of encoded bytes of a proposal. It must fit into one message between servers.
pub(super) const PROPOSAL_BYTES: usize = 16 * 1024 * 1024;

/// Why commands were not committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader committed the commands in time. They may still be committed.
    #[error("no leader committed the change within {waited:?}; it may still happen")]
    NoLeader {
        /// How long the caller waited.
        waited: Duration,
    },
    /// This server is not the leader, and the commands must not be forwarded.
    #[error("this server is not the leader")]
    NotLeader,
    /// Too many proposals are waiting, in total or for this origin.
    #[error("too many changes are waiting; try again later")]
    Busy,
    /// The commands are larger than an entry may be.
    #[error("the change has more than {max} bytes")]
    TooLarge {
        /// The limit in bytes.
        max: usize,
    },
    /// The disk of the leader is full, and no other server can lead.
    #[error("the disk of the leader is full")]
    DiskFull,
    /// This server is shutting down.
    #[error("this server is stopping")]
    Stopped,
}

/// Where a proposal may be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposalRoute {
    /// Through any leader.
    Anywhere,
    /// Only through this server. Used for forwarded proposals and for the leader's own ones.
    LeaderOnly,
}

/// A waiting proposal.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) origin: Origin,
    pub(super) commands: Vec<Command>,
    pub(super) bytes: usize,
    pub(super) route: ProposalRoute,
    pub(super) created: Instant,
    pub(super) deadline: Instant,
    pub(super) reply: oneshot::Sender<Result<Committed, ProposeError>>,
}

/// Adds proposals to the queue. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Proposer {
    queue: mpsc::Sender<Proposal>,
    round_trips: Arc<RoundTrips>,
}

impl Proposer {
    /// Creates the queue. The second value receives the proposals.
    pub(super) fn new(round_trips: Arc<RoundTrips>) -> (Self, mpsc::Receiver<Proposal>) {
        let (queue, proposals) = mpsc::channel(QUEUE);
        (Self { queue, round_trips }, proposals)
    }

    /// Commits the `commands` of one `origin` in order, in a single entry. Long links extend
    /// `timeout`.
    pub(crate) async fn propose(
        &self,
        origin: Origin,
        commands: Vec<Command>,
        route: ProposalRoute,
        timeout: Duration,
    ) -> Result<Committed, ProposeError> {
        let bytes = encoded_len(&commands);
        if bytes > PROPOSAL_BYTES {
            return Err(ProposeError::TooLarge {
                max: PROPOSAL_BYTES,
            });
        }

        let timeout = timeout + replication_time(self.round_trips.longest(), bytes);
        let created = Instant::now();
        let (reply, replied) = oneshot::channel();

        let proposal = Proposal {
            origin,
            commands,
            bytes,
            route,
            created,
            deadline: created + timeout,
            reply,
        };

        match tokio::time::timeout(timeout, self.queue.send(proposal)).await {
            Ok(Ok(())) => match tokio::time::timeout_at(created + timeout, replied).await {
                Ok(reply) => reply.unwrap_or(Err(ProposeError::Stopped)),
                Err(_) => Err(ProposeError::NoLeader { waited: timeout }),
            },
            Ok(Err(_)) => Err(ProposeError::Stopped),
            Err(_) => Err(ProposeError::Busy),
        }
    }
}

/// How long the links can delay the commit of `bytes`, beside the other entries in flight. An
/// earlier retry would only append the same bytes again.
fn replication_time(round_trip: Duration, bytes: usize) -> Duration {
    stall_time(round_trip) + transfer_time(round_trip, bytes.saturating_mul(IN_FLIGHT))
}

/// Length of the encoded value, or `usize::MAX` if it cannot be encoded.
pub(super) fn encoded_len<T: Serialize + ?Sized>(value: &T) -> usize {
    struct Count(usize);

    impl io::Write for Count {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 = self.0.saturating_add(bytes.len());
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut count = Count(0);
    match rmp_serde::encode::write_named(&mut count, value) {
        Ok(()) => count.0,
        Err(_) => usize::MAX,
    }
}
