//! Executes membership changes on the leader. Each change is committed before the next one starts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use federation_model::ServerId;
use openraft::ChangeMembers;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};

use super::rules::Removal;
use super::{MembershipError, MembershipManager};
use crate::node::Leadership;
use crate::peer::wire::{MembershipRefusal, MembershipResult, ServerInfo};
use crate::types::{Member, MemberRecord, StoreId, node_id};

/// Timeout for the commit of a change. It is shorter than the caller's.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(7);
/// Timeout for the answer of a new server.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before the next attempt to complete a change.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl MembershipManager {
    pub(super) async fn add(&self, id: ServerId, member: Member) -> MembershipResult {
        self.group()?;
        let info = self.server_info(id, &member).await?;

        // The group may have changed meanwhile.
        if !self.group()?.check_addition(id, &member, info.store)? {
            return self.result(false);
        }

        if !info.pristine {
            return Err(MembershipError::HasData {
                server: id,
                address: member.raft,
            }
            .into());
        }

        let record = MemberRecord::added(member, Some(info.store));
        tracing::info!(server = %id, "adding a learner");

        self.change(ChangeMembers::AddNodes(BTreeMap::from([(
            node_id(id),
            record,
        )])))
        .await?;
        self.result(true)
    }

    async fn server_info(
        &self,
        id: ServerId,
        member: &Member,
    ) -> Result<ServerInfo, MembershipError> {
        let record = MemberRecord::added(member.clone(), None);
        let info = self
            .network
            .server_info(id, Some(&record), ANSWER_TIMEOUT)
            .await;

        info.map_err(|error| MembershipError::Unreachable {
            server: id,
            address: member.raft.clone(),
            problem: federation_kit::exit::chain(&error).to_string(),
        })
    }

    pub(super) async fn promote(
        &self,
        id: ServerId,
        store: Option<StoreId>,
        only_check: bool,
    ) -> MembershipResult {
        if !self.group()?.check_promotion(id, store)? || only_check {
            return self.result(false);
        }
        tracing::info!(server = %id, "promoting a learner");
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([node_id(id)])))
            .await?;
        self.result(true)
    }

    pub(super) async fn remove(&self, id: ServerId, store: Option<StoreId>) -> MembershipResult {
        let ids = BTreeSet::from([node_id(id)]);
        let removal = self.group()?.check_removal(id, store)?;
        tracing::info!(server = %id, ?removal, "removing a member");

        let change = match removal {
            Removal::Learner => ChangeMembers::RemoveNodes(ids),
            Removal::Voter => ChangeMembers::RemoveVoters(ids),
            Removal::Leader => {
                self.transfer(None).await?;
                // The caller then asks the new leader.
                return Err(MembershipRefusal::NotLeader);
            }
        };

        self.change(change).await?;
        self.result(true)
    }

    /// Completes a change that an earlier leader or a cancelled request has left incomplete.
    pub(super) async fn complete_change(&self) -> Result<(), MembershipRefusal> {
        let Some(voters) = self.group()?.unfinished else {
            return Ok(());
        };
        tracing::info!(?voters, "completing an earlier change of the members");
        self.change(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    /// Commits one change. A change of voters goes through a joint configuration. Removed members
    /// are forgotten.
    async fn change(
        &self,
        change: ChangeMembers<u64, MemberRecord>,
    ) -> Result<(), MembershipRefusal> {
        let changed =
            tokio::time::timeout(COMMIT_TIMEOUT, self.raft.change_membership(change, false)).await;

        let error = match changed {
            Ok(Ok(done)) => {
                // Wait until the metrics show the change, because the next change is checked
                // against them.
                let mut metrics = self.raft.metrics();
                let seen =
                    metrics.wait_for(|seen| *seen.membership_config.log_id() >= Some(done.log_id));
                return seen
                    .await
                    .map(|_| ())
                    .map_err(|_| MembershipError::Stopped.into());
            }
            Ok(Err(error)) => error,
            Err(_) => {
                return Err(MembershipError::Uncommitted {
                    waited: COMMIT_TIMEOUT,
                }
                .into());
            }
        };

        Err(match error {
            RaftError::Fatal(_) => MembershipError::Stopped.into(),
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                MembershipRefusal::NotLeader
            }
            RaftError::APIError(ClientWriteError::ChangeMembershipError(refused)) => {
                match refused {
                    ChangeMembershipError::InProgress(_) => MembershipError::InProgress.into(),
                    ChangeMembershipError::EmptyMembership(_) => {
                        MembershipError::LastVoter(self.leadership.borrow().me).into()
                    }
                    ChangeMembershipError::LearnerNotFound(missing) => {
                        MembershipError::NotAMember(ServerId(missing.node_id)).into()
                    }
                }
            }
        })
    }

    /// Completes changes that other leaders have left incomplete, whenever this server leads.
    pub(in crate::node) async fn complete_changes(self) {
        let mut metrics = self.raft.server_metrics();

        let mut leadership = self.leadership.clone();
        loop {
            let joint = |seen: &openraft::metrics::RaftServerMetrics<u64, MemberRecord>| {
                seen.membership_config.membership().get_joint_config().len() > 1
            };
            if metrics.wait_for(joint).await.is_err()
                || leadership.wait_for(Leadership::is_leader).await.is_err()
            {
                return;
            }

            // Wait for a change that is still running here.
            let _changing = self.changing.lock().await;

            match self.complete_change().await {
                Ok(()) | Err(MembershipRefusal::NotLeader) => {}
                Err(MembershipRefusal::Refused(error)) => {
                    tracing::warn!(%error, "an earlier change of the members cannot be completed; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}
