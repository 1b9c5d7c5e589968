//! A running server: storage, transport, group commit and the leader's periodic tasks, started and
//! stopped together.

mod clock;
mod clusterset_clock;
mod commit;
mod compaction;
mod config;
mod dependencies;
mod disk_space;
pub(crate) mod election;
pub(crate) mod fair_queue;
mod heartbeats;
pub(crate) mod join_state;
mod leases;
pub(crate) mod membership;
mod probes;
pub(crate) mod propose;
pub(crate) mod shared_data;
mod spawner;
mod start;
mod status;
pub(crate) mod time;
mod timing;

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_kit::drain::DrainTrigger;
use federation_kit::exit::chain;
use federation_kit::long_link::stall_time;
use federation_kit::tasks::Tasks;
use federation_model::state::ChangeLog;
use federation_model::{Command, Revision, ServerId, State, UnixMillis};
use futures::future::join_all;
use openraft::RaftMetrics;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

pub use self::clock::Clock;
pub use self::config::{NodeConfig, RaftFailure, StartError};
pub use self::dependencies::{NodeDependencies, PeerHandler};
pub use self::disk_space::{DiskSpace, DiskStatus};
pub use self::join_state::{JoinState, WaitReason};
pub use self::membership::{MembershipChange, MembershipError};
pub use self::probes::MemberAnswers;
pub use self::propose::ProposeError;
pub use self::status::{Leadership, MemberInfo, MemberRole, MemberStatus, NodeStatus};
pub use self::timing::Timing;

use self::fair_queue::Origin;
use self::heartbeats::FollowerHealth;
use self::membership::MembershipManager;
use self::propose::{ProposalRoute, Proposer};
use self::shared_data::SharedData;
use self::time::ClustersetTime;
use crate::peer::client::Network;
use crate::peer::wire::Committed;
use crate::store::catalog::CatalogStore;
use crate::store::db::Db;
use crate::types::{MemberRecord, Raft, revision_of};

/// How long a write may wait for a leader.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to say which commands it knows.
const COMMAND_SET_TIMEOUT: Duration = Duration::from_secs(2);
/// How long tasks may take to end at shutdown.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// A running server. Clones share it.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    id: ServerId,
    raft: Raft,
    catalog: Arc<CatalogStore>,
    time: ClustersetTime,
    network: Network,
    manager: MembershipManager,
    leadership: watch::Receiver<Leadership>,
    leader_deadline: watch::Receiver<Instant>,
    join_state: watch::Receiver<JoinState>,
    disk_status: watch::Receiver<DiskStatus>,
    followers: watch::Receiver<FollowerHealth>,
    member_answers: watch::Receiver<MemberAnswers>,
    shared_data: SharedData,
    tasks: Tasks,
    /// `None` after shutdown, which releases the data directory.
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    proposer: Proposer,
    drain: DrainTrigger,
    db: Db,
}

impl Node {
    /// The id of this server.
    #[must_use]
    pub fn id(&self) -> ServerId {
        self.inner.id
    }

    /// Commits `commands` in one entry through the leader, and waits until a quorum has them on
    /// disk. The caller must have authorized them.
    ///
    /// # Errors
    /// When no leader commits them in time (ten seconds on a LAN), too many changes are waiting, or
    /// this server stops. A rejected command is an outcome, not an error.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<Committed, ProposeError> {
        let proposer = self
            .running(|running| running.proposer.clone())
            .ok_or(ProposeError::Stopped)?;

        proposer
            .propose(
                Origin::of(&commands),
                commands,
                ProposalRoute::Anywhere,
                PROPOSE_TIMEOUT,
            )
            .await
    }

    /// Reads the applied state and its recent changes at one revision. `reader` must be fast and
    /// must not block.
    pub fn read<T>(&self, reader: impl FnOnce(&State, &ChangeLog) -> T) -> T {
        self.inner.catalog.read(reader)
    }

    /// The last applied revision.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Revision> {
        self.inner.catalog.applied()
    }

    /// The last revision that changed an item of the catalog. Most entries only renew leases.
    #[must_use]
    pub fn last_change(&self) -> watch::Receiver<Revision> {
        self.inner.catalog.last_change()
    }

    /// What to add to a timeout that covers a message between servers. Nearly zero on a LAN.
    #[must_use]
    pub fn stall_time(&self) -> Duration {
        stall_time(self.inner.network.round_trips.longest())
    }

    /// Waits until this server has applied `revision`. Returns false after `timeout` plus
    /// [`Self::stall_time`].
    pub async fn wait_applied(&self, revision: Revision, timeout: Duration) -> bool {
        let mut applied = self.applied();
        tokio::time::timeout(
            timeout + self.stall_time(),
            applied.wait_for(|seen| *seen >= revision),
        )
        .await
        .is_ok_and(|w| w.is_ok())
    }

    /// The clusterset's time at which the last applied batch was proposed; zero before the first.
    #[must_use]
    pub fn last_batch_at(&self) -> UnixMillis {
        self.inner
            .catalog
            .last_batch()
            .map_or(UnixMillis(0), |last| last.at)
    }

    /// The clusterset's current time, as estimated by this server. Jumps of its wall clock do not
    /// affect it.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        self.inner.time.now()
    }

    /// The current term and leader.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Whether this server takes part in Raft.
    #[must_use]
    pub fn join_state(&self) -> watch::Receiver<JoinState> {
        self.inner.join_state.clone()
    }

    /// The free disk space, as last measured.
    #[must_use]
    pub fn disk_status(&self) -> watch::Receiver<DiskStatus> {
        self.inner.disk_status.clone()
    }

    /// The Raft status of this server and its view of the members.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let metrics = self.inner.raft.metrics().borrow().clone();
        let mut leadership = self.inner.leadership.borrow().clone();
        if !leadership.is_leader() && *self.inner.leader_deadline.borrow() < Instant::now() {
            leadership.leader = None;
        }

        let membership = Arc::clone(&metrics.membership_config);
        let voters: Vec<u64> = membership.voter_ids().collect();

        let members = membership.nodes().map(|(id, record)| MemberStatus {
            id: ServerId(*id),
            member: self.inner.network.member(ServerId(*id), record),
            role: match leadership.leader {
                Some(leader) if leader.0 == *id => MemberRole::Leader,
                _ if voters.contains(id) => MemberRole::Follower,
                _ => MemberRole::Learner,
            },
            matched: metrics
                .replication
                .as_ref()
                .and_then(|all| all.get(id)?.map(|log_id| log_id.index)),
        });

        let FollowerHealth { quorum_at, stalled } = self.inner.followers.borrow().clone();
        let heartbeat_millis = match quorum_at {
            Some(at) if leadership.is_leader() => u64::try_from(at.elapsed().as_millis()).ok(),
            _ => None,
        };

        let reported_by = |leader| {
            Some(
                self.inner
                    .member_answers
                    .borrow()
                    .get(&leader)?
                    .as_ref()
                    .ok()?
                    .stalled
                    .clone(),
            )
        };

        NodeStatus {
            round_trips: self.inner.network.measured_round_trips(),
            stalled: leadership.leader.and_then(reported_by).unwrap_or(stalled),
            revision: *self.applied().borrow(),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            snapshot_index: revision_of(metrics.snapshot.as_ref()).0,
            quorum_millis: metrics
                .millis_since_quorum_ack
                .into_iter()
                .chain(heartbeat_millis)
                .min(),
            disk_bytes: self
                .running(|running| running.db.size_on_disk())
                .unwrap_or(0),
            members: members.collect(),
            leadership,
        }
    }

    /// The last answers of the other members, which are asked once a second.
    #[must_use]
    pub fn member_answers(&self) -> MemberAnswers {
        self.inner.member_answers.borrow().clone()
    }

    /// Notifies when a member starts or stops answering. Do not call [`Self::status`] while the
    /// value is borrowed: it takes the same lock.
    #[must_use]
    pub fn member_changes(&self) -> watch::Receiver<MemberAnswers> {
        self.inner.member_answers.clone()
    }

    /// Sends `message` to all other members without replicating it. Members that do not answer
    /// within `timeout` do not get it.
    pub async fn share(&self, message: &[u8], timeout: Duration) {
        let membership = Arc::clone(&self.inner.raft.metrics().borrow().membership_config);
        let others = membership
            .nodes()
            .filter(|(id, _)| ServerId(**id) != self.inner.id);

        let send = async |(id, record): (&u64, &MemberRecord)| {
            let sent = self
                .inner
                .network
                .share(ServerId(*id), Some(record), message.to_vec(), timeout)
                .await;
            if let Err(error) = sent {
                tracing::debug!(server = id, error = %chain(&error), "data not shared with a server");
            }
        };

        join_all(others.map(send)).await;
    }

    /// The messages that other members share, from now on.
    #[must_use]
    pub fn shared_messages(&self) -> broadcast::Receiver<Arc<[u8]>> {
        self.inner.shared_data.subscribe()
    }

    /// Whether all members know a set of commands. During an upgrade, the others could not read
    /// them.
    pub async fn all_know_commands(&self, set: u32) -> bool {
        let membership = Arc::clone(&self.inner.raft.metrics().borrow().membership_config);
        let others = membership
            .nodes()
            .filter(|(id, _)| ServerId(**id) != self.inner.id);

        let probe = |(id, record): (&u64, &MemberRecord)| {
            probes::probe(
                &self.inner.network,
                ServerId(*id),
                record.clone(),
                COMMAND_SET_TIMEOUT,
            )
        };

        let members = join_all(others.map(probe)).await;
        members
            .iter()
            .all(|(_, member)| member.as_ref().is_ok_and(|info| info.command_set >= set))
    }

    /// Waits until Raft or one of this server's tasks has failed. The process should then exit.
    pub async fn failed(&self) -> RaftFailure {
        let mut metrics = self.inner.raft.metrics();
        let raft = async {
            let text = match metrics
                .wait_for(|seen| seen.running_state.is_err())
                .await
                .as_deref()
            {
                Ok(RaftMetrics {
                    running_state: Err(error),
                    ..
                }) => error.to_string(),
                _ => "raft has stopped".to_owned(),
            };

            RaftFailure(text)
        };

        tokio::select! {
            failure = raft => failure,
            task = self.inner.tasks.failed() => RaftFailure(task.to_string()),
        }
    }

    /// Stops all tasks and flushes the disk, without telling the other servers. Later calls do
    /// nothing.
    pub async fn shutdown(&self) {
        let taken = self
            .inner
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some(Running {
            proposer,
            drain,
            db,
        }) = taken
        else {
            return;
        };

        drop(proposer);
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::error!(%error, "raft panicked");
        }

        drain.drain(STOP_GRACE).await;
        let cancelled = self.inner.tasks.stop(STOP_GRACE).await;
        if cancelled > 0 {
            tracing::warn!(cancelled, "Raft tasks did not end in time");
        }

        if let Err(error) = db.flush().await {
            tracing::error!(error = %chain(&error), "raft storage could not be flushed at shutdown");
        }
    }

    fn running<T>(&self, reader: impl FnOnce(&Running) -> T) -> Option<T> {
        self.inner
            .running
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()
            .map(reader)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.inner.id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
