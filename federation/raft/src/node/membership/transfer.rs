//! Transfers leadership without waiting for an election timeout.
//!
//! openraft 0.9 has no such operation, and voters reject candidates while the leader's lease lasts.
//! A vote of a later term that is not won yet ends the lease. So the leader waits until the
//! successor has the whole log, adopts such a vote itself, sends it to the other voters, and asks
//! the successor to start an election. Voters compare logs as in every election, so a failed
//! transfer can only cost an election and never an entry.

use std::time::Duration;

use federation_kit::long_link::stall_time;
use federation_model::ServerId;
use futures::future::join_all;
use tokio::sync::watch;

use super::{MembershipError, MembershipManager};
use crate::node::election::last_log_id;
use crate::peer::wire::{MembershipRefusal, MembershipResult, TakeOverRequest, vote_only};
use crate::types::{Vote, node_id};

/// How long the successor may take to receive the whole log. Writes wait meanwhile.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the other voters may take to adopt the vote.
const VOTE_TIMEOUT: Duration = Duration::from_millis(300);
/// How long the successor may take to win the election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Pauses the writes and the election timer of this server until it is dropped.
struct PausedWrites<'a>(&'a watch::Sender<bool>);

impl Drop for PausedWrites<'_> {
    fn drop(&mut self) {
        self.0.send_replace(false);
    }
}

impl MembershipManager {
    pub(super) async fn transfer(&self, to: Option<ServerId>) -> MembershipResult {
        let target = self.group()?.successor(to)?;
        if target == self.leadership.borrow().me {
            return self.result(false);
        }

        tracing::info!(successor = %target, "transferring leadership");
        let _paused = self.pause_writes();
        self.wait_for_log(target).await?;
        let vote = self.step_down(target).await?;
        self.send_vote(target, vote).await;

        let record = self.record(target);

        let request = TakeOverRequest { vote };
        if let Err(error) = self
            .network
            .take_over(target, record.as_ref(), &request, VOTE_TIMEOUT)
            .await
        {
            let error = federation_kit::exit::chain(&error);
            tracing::warn!(successor = %target, %error, "the new leader does not answer");
        }

        let mut leadership = self.leadership.clone();
        let term = vote.leader_id.term;
        let elected = leadership.wait_for(|seen| seen.term >= term && seen.leader.is_some());

        let leader =
            match tokio::time::timeout(ELECTION_TIMEOUT + self.stall_time(target), elected).await {
                Ok(Ok(seen)) => seen.leader,
                Ok(Err(_)) => return Err(MembershipError::Stopped.into()),
                Err(_) => None,
            };

        match leader {
            Some(leader) if leader == target => self.result(true),
            // The caller accepts any other leader.
            Some(leader) if to.is_none() && leader != self.leadership.borrow().me => {
                self.result(true)
            }
            leader => Err(MembershipError::TransferFailed { target, leader }.into()),
        }
    }

    fn stall_time(&self, target: ServerId) -> Duration {
        stall_time(self.network.round_trips.estimate(target))
    }

    fn pause_writes(&self) -> PausedWrites<'_> {
        self.pause.send_replace(true);
        PausedWrites(&self.pause)
    }

    async fn wait_for_log(&self, target: ServerId) -> Result<(), MembershipRefusal> {
        // The metrics lack the writes that began before the pause, and still wait for the disk.
        let last_log_id = last_log_id(&self.raft)
            .await
            .ok_or(MembershipError::Stopped)?;

        let mut metrics = self.raft.metrics();
        let target_id = node_id(target);
        let has_all = metrics.wait_for(|seen| match &seen.replication {
            Some(all) => all.get(&target_id).is_some_and(|at| *at >= last_log_id),
            // This server no longer leads.
            None => true,
        });
        match tokio::time::timeout(CATCH_UP_TIMEOUT + self.stall_time(target), has_all).await {
            Ok(Ok(seen)) if seen.replication.is_some() => Ok(()),
            Ok(Ok(_)) => Err(MembershipRefusal::NotLeader),
            Ok(Err(_)) => Err(MembershipError::Stopped.into()),
            Err(_) => Err(MembershipError::Behind {
                server: target,
                entries: self.group()?.lag(target),
                bound: 0,
            }
            .into()),
        }
    }

    /// Adopts a vote of the next term for `target`, which ends this server's leadership.
    async fn step_down(&self, target: ServerId) -> Result<Vote, MembershipRefusal> {
        let term = self.raft.metrics().borrow().vote.leader_id.term;
        let vote = Vote::new(term.saturating_add(1), node_id(target));
        match self.raft.append_entries(vote_only(vote)).await {
            Ok(_) => Ok(vote),
            Err(_) => Err(MembershipError::Stopped.into()),
        }
    }

    /// Sends the vote to the other voters. Those that do not receive it keep this leader's lease
    /// until it expires.
    async fn send_vote(&self, target: ServerId, vote: Vote) {
        let me = self.leadership.borrow().me;
        let membership = self
            .raft
            .metrics()
            .borrow()
            .membership_config
            .membership()
            .clone();

        let others = membership
            .voter_ids()
            .map(ServerId)
            .filter(|id| *id != me && *id != target);
        let sent = others.map(|id| {
            self.network
                .heartbeat(id, membership.get_node(&node_id(id)), vote)
        });

        // A majority is enough, so this does not wait longer for voters that are down.
        let accepted = tokio::time::timeout(
            VOTE_TIMEOUT + self.network.round_trips.longest(),
            join_all(sent),
        )
        .await;
        tracing::debug!(?accepted, "sent the new vote to the voters");
    }
}
