//! Changes the members and the leader. Any server accepts the request, and the leader executes one
//! change at a time.

mod change;
mod error;
mod rules;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use federation_model::ServerId;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

pub use self::error::MembershipError;

use self::rules::Group;
use super::{Leadership, Node};
use crate::peer::client::{CallError, Network};
use crate::peer::transport::TransportError;
use crate::peer::wire::{MembershipRefusal, MembershipRequest, MembershipResult};
use crate::types::{Member, MemberRecord, Raft, StoreId, node_id};

/// Timeout of a change. The leader has less time, so that its answer arrives before.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long servers that missed a call may take to answer another one. On a busy machine, a single
/// call can time out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before the next attempt when the leader has changed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipChange {
    /// False if there was nothing to change.
    pub changed: bool,
    /// The leader after the change.
    pub leader: ServerId,
}

impl Node {
    /// Adds an empty server as a learner, which receives the log and does not vote. The server must
    /// run with `join` set.
    ///
    /// # Errors
    /// See [`MembershipError`], here and below.
    pub async fn add_learner(
        &self,
        id: ServerId,
        member: Member,
    ) -> Result<MembershipChange, MembershipError> {
        self.inner
            .manager
            .request(MembershipRequest::Add { id, member })
            .await
    }

    /// Makes a learner a voter. It must have nearly the whole log.
    pub async fn promote(&self, id: ServerId) -> Result<MembershipChange, MembershipError> {
        let store = self.inner.manager.store(id);
        self.inner
            .manager
            .request(MembershipRequest::Promote {
                id,
                only_check: false,
                store,
            })
            .await
    }

    /// Checks whether a learner could become a voter now, without any change.
    pub async fn check_promotion(&self, id: ServerId) -> Result<MembershipChange, MembershipError> {
        let store = self.inner.manager.store(id);
        self.inner
            .manager
            .request(MembershipRequest::Promote {
                id,
                only_check: true,
                store,
            })
            .await
    }

    /// Removes a member, running or not. A leader first transfers its leadership.
    pub async fn remove(&self, id: ServerId) -> Result<MembershipChange, MembershipError> {
        let store = self.inner.manager.store(id);
        self.inner
            .manager
            .request(MembershipRequest::Remove { id, store })
            .await
    }

    /// Transfers leadership to the voter `to`, or to the voter with most of the log.
    pub async fn transfer_leadership(
        &self,
        to: Option<ServerId>,
    ) -> Result<MembershipChange, MembershipError> {
        self.inner
            .manager
            .request(MembershipRequest::Transfer { to })
            .await
    }

    /// Transfers leadership before this server stops. Does nothing if it is not the leader.
    ///
    /// # Errors
    /// When no other server has become leader within `timeout` plus [`Self::stall_time`]. This
    /// server may still lead.
    pub async fn transfer_if_leader(&self, timeout: Duration) -> Result<(), MembershipError> {
        if !self.inner.leadership.borrow().is_leader() {
            return Ok(());
        }

        let timeout = timeout + self.stall_time();
        let transfer = self
            .inner
            .manager
            .handle(MembershipRequest::Transfer { to: None });

        match tokio::time::timeout(timeout, transfer).await {
            Ok(Err(MembershipRefusal::Refused(error))) => Err(error),
            // Another server leads, because of this transfer or by itself.
            Ok(Ok(_) | Err(MembershipRefusal::NotLeader)) => Ok(()),
            Err(_) => Err(MembershipError::Uncommitted { waited: timeout }),
        }
    }
}

/// Changes the members and the leader. Clones share a lock, so that only one change runs at a time.
#[derive(Clone)]
pub(crate) struct MembershipManager {
    raft: Raft,
    network: Network,
    leadership: watch::Receiver<Leadership>,
    /// True while the leader must not start entries.
    pause: watch::Sender<bool>,
    changing: Arc<Mutex<()>>,
}

impl MembershipManager {
    /// Sets `pause` to true while proposals must wait.
    pub(super) fn new(
        raft: Raft,
        network: Network,
        leadership: watch::Receiver<Leadership>,
        pause: watch::Sender<bool>,
    ) -> Self {
        Self {
            raft,
            network,
            leadership,
            pause,
            changing: Arc::default(),
        }
    }

    /// Sends `request` to the leader, and retries when the leader changes.
    async fn request(
        &self,
        request: MembershipRequest,
    ) -> Result<MembershipChange, MembershipError> {
        let deadline = Instant::now() + TIMEOUT;

        let mut leadership = self.leadership.clone();
        loop {
            let known = tokio::time::timeout_at(
                deadline,
                leadership.wait_for(|seen| seen.leader.is_some()),
            );

            let leadership_now = match known.await {
                Ok(Ok(seen)) => seen.clone(),
                Ok(Err(_)) => return Err(MembershipError::Stopped),
                Err(_) => return Err(MembershipError::NoLeader { waited: TIMEOUT }),
            };
            let Some(leader) = leadership_now.leader else {
                continue;
            };

            let result = if leadership_now.is_leader() {
                self.handle(request.clone()).await
            } else {
                self.forward(leader, &request, deadline).await
            };

            match result {
                Ok(change) => return Ok(change),
                Err(MembershipRefusal::Refused(error)) => return Err(error),
                Err(MembershipRefusal::NotLeader) => {
                    if Instant::now() >= deadline {
                        return Err(MembershipError::NoLeader { waited: TIMEOUT });
                    }

                    // A new leader ends the pause.
                    if let Ok(Err(_)) =
                        tokio::time::timeout(RETRY_PAUSE, leadership.changed()).await
                    {
                        return Err(MembershipError::Stopped);
                    }
                }
            }
        }
    }

    async fn forward(
        &self,
        leader: ServerId,
        request: &MembershipRequest,
        deadline: Instant,
    ) -> MembershipResult {
        let timeout = deadline.saturating_duration_since(Instant::now());
        match self
            .network
            .change_members(leader, self.record(leader).as_ref(), request, timeout)
            .await
        {
            Ok(result) => result,
            Err(CallError::Transport(TransportError::Timeout(waited))) => {
                Err(MembershipError::Uncommitted { waited }.into())
            }
            Err(error) => {
                tracing::debug!(%leader, error = %federation_kit::exit::chain(&error), "the leader did not reply");
                Err(MembershipRefusal::NotLeader)
            }
        }
    }

    /// Executes `request` if this server is the leader.
    pub(crate) async fn handle(&self, request: MembershipRequest) -> MembershipResult {
        let _changing = self
            .changing
            .try_lock()
            .map_err(|_| MembershipError::InProgress)?;
        self.complete_change().await?;
        let deadline = Instant::now() + ANSWER_TIMEOUT;

        loop {
            let result = self.execute(request.clone()).await;
            let too_few = matches!(
                &result,
                Err(MembershipRefusal::Refused(MembershipError::TooFew { .. }))
            );
            if !too_few || Instant::now() >= deadline {
                return result;
            }

            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn execute(&self, request: MembershipRequest) -> MembershipResult {
        match request {
            MembershipRequest::Add { id, member } => self.add(id, member).await,
            MembershipRequest::Promote {
                id,
                only_check,
                store,
            } => self.promote(id, store, only_check).await,
            MembershipRequest::Remove { id, store } => self.remove(id, store).await,
            MembershipRequest::Transfer { to } => self.transfer(to).await,
        }
    }

    /// The record of a member in the current membership.
    pub(super) fn record(&self, id: ServerId) -> Option<MemberRecord> {
        self.raft
            .metrics()
            .borrow()
            .membership_config
            .membership()
            .get_node(&node_id(id))
            .cloned()
    }

    /// The data directory of a member in the current membership.
    fn store(&self, id: ServerId) -> Option<StoreId> {
        self.record(id).and_then(|record| record.store)
    }

    /// The current state of the group. Only the leader knows it.
    fn group(&self) -> Result<Group, MembershipRefusal> {
        let leadership = self.leadership.borrow().clone();
        if !leadership.is_leader() {
            return Err(MembershipRefusal::NotLeader);
        }

        Ok(Group::of(
            leadership.me,
            &self.raft.metrics().borrow(),
            self.network.unreachable.servers(),
        ))
    }

    fn result(&self, changed: bool) -> MembershipResult {
        let leader = self
            .leadership
            .borrow()
            .leader
            .ok_or(MembershipRefusal::NotLeader)?;
        Ok(MembershipChange { changed, leader })
    }
}

impl From<MembershipError> for MembershipRefusal {
    fn from(error: MembershipError) -> Self {
        Self::Refused(error)
    }
}
