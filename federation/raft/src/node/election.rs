//! Starts elections. openraft 0.9 has a fixed election timeout and no pre-vote, so its own timer is
//! off.
//!
//! The timeout here follows the round trip to the leader. After it, a server first asks the voters,
//! and raises its term only if a quorum has no leader either. So one stalled connection cannot end
//! a term. This only delays elections: the rules for votes are openraft's, and safety depends on no
//! timer.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use federation_kit::long_link::stall_time;
use federation_model::ServerId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rand::Rng;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::heartbeats::FollowerHealth;
use super::{DiskStatus, Timing};
use crate::peer::client::{CALL_TIMEOUT, Network};
use crate::peer::wire::{GroupView, ServerInfo, VoteRequest};
use crate::types::{LogId, MemberRecord, Membership, Raft, Vote, is_quorum, node_id};

/// Interval between two checks of the timeout, and pause between two questions to a voter.
const INTERVAL: Duration = Duration::from_millis(100);

/// How much longer than its lease a leader may be silent before it is reported as lost. An election
/// normally ends sooner.
pub(super) const LEADER_GRACE: Duration = Duration::from_secs(5);

/// The election timer and both sides of the pre-vote. Methods return `None` if Raft has stopped.
#[derive(Clone)]
pub(crate) struct Elections {
    pub(super) raft: Raft,
    pub(super) network: Network,
    pub(super) timing: Timing,
    pub(super) followers: watch::Receiver<FollowerHealth>,
    /// A server with a full disk leaves elections to the other voters.
    pub(super) disk_status: watch::Receiver<DiskStatus>,
    /// True during a leadership transfer. The timer of the former leader starts first, so with slow
    /// disks it would end the election of its successor.
    pub(super) transferring: watch::Receiver<bool>,
    /// Receives when this server stops believing in its leader, unless the leader calls again. With
    /// a pre-vote, a server without a quorum stays in its term, so Raft remembers a dead leader.
    pub(super) leader_deadline: watch::Sender<Instant>,
}

/// What the timer reads from Raft.
#[derive(PartialEq)]
struct VoterState {
    vote: Vote,
    /// When the vote changed, or its leader last called.
    contact_at: Option<Instant>,
    is_leader: bool,
    membership: Membership,
}

impl Elections {
    /// Runs until Raft stops.
    pub(super) async fn run(self) -> Option<Infallible> {
        let Timing {
            election_min_millis,
            election_max_millis,
            ..
        } = self.timing;

        loop {
            let timeout = Duration::from_millis(
                rand::rng().random_range(election_min_millis..=election_max_millis),
            );

            loop {
                let state = self.state().await?;
                if self.is_due(&state, timeout) && self.pre_vote(&state, timeout).await? {
                    break;
                }
                sleep(INTERVAL).await;
            }

            tracing::info!("a quorum has no leader; starting an election");
            self.raft.trigger().elect().await.ok()?;

            // Raft may first have to save the vote. The election gets its time after that.
            self.state().await?;
            sleep(timeout).await;
        }
    }

    /// This server's answer to a pre-vote or probe.
    pub(crate) async fn view(&self) -> Option<GroupView> {
        let state = self.state().await?;
        let FollowerHealth { quorum_at, stalled } = self.followers.borrow().clone();
        let contact_at = if state.is_leader {
            quorum_at.max(state.contact_at)
        } else {
            state.contact_at
        };

        let has_leader = state.vote.is_committed()
            && contact_at.is_some_and(|at| at.elapsed() <= self.tolerated_silence(state.vote));

        let last_log_id = if has_leader {
            None
        } else {
            last_log_id(&self.raft).await?
        };

        Some(GroupView {
            has_leader,
            last_log_id,
            round_trips: self.network.measured_round_trips(),
            stalled,
            ..GroupView::default()
        })
    }

    /// The leader's lease, and the time that a message of the leader or candidate can be late.
    fn tolerated_silence(&self, vote: Vote) -> Duration {
        let lease_millis = if vote.is_committed() {
            self.timing.election_max_millis
        } else {
            0
        };

        let round_trip = self
            .network
            .round_trips
            .estimate(ServerId(vote.leader_id.node_id));
        Duration::from_millis(lease_millis) + stall_time(round_trip)
    }

    fn is_due(&self, state: &VoterState, timeout: Duration) -> bool {
        let is_voter = state
            .membership
            .voter_ids()
            .any(|id| id == node_id(self.network.me));

        // The only voter leads even with a full disk, so that it becomes ready, serves reads and
        // reports its disk.
        let is_full = self.disk_status.borrow().low && state.membership.voter_ids().count() > 1;
        if state.is_leader || !is_voter || is_full || *self.transferring.borrow() {
            return false;
        }

        state
            .contact_at
            .is_none_or(|at| at.elapsed() >= self.tolerated_silence(state.vote) + timeout)
    }

    /// Asks each voter repeatedly until a quorum would elect this server. Returns false if the
    /// election is no longer due: a leader or candidate has called, or the answers have shown a
    /// longer round trip.
    async fn pre_vote(&self, state: &VoterState, timeout: Duration) -> Option<bool> {
        let me = self.network.me;
        let membership = &state.membership;
        let last_log_id = last_log_id(&self.raft).await?;

        let ask = |voter: ServerId, pause| async move {
            sleep(pause).await;
            let record = membership.get_node(&node_id(voter));
            let info = self.network.server_info(voter, record, CALL_TIMEOUT).await;
            (
                voter,
                info.is_ok_and(|info| would_vote(&info, record, last_log_id)),
            )
        };
        let others = membership
            .voter_ids()
            .map(ServerId)
            .filter(|voter| *voter != me);
        let mut answers: FuturesUnordered<_> =
            others.map(|voter| ask(voter, Duration::ZERO)).collect();
        let mut supporters = BTreeSet::from([me]);
        while !is_quorum(membership, |voter| supporters.contains(&voter)) {
            let Some((voter, agrees)) = answers.next().await else {
                return Some(false);
            };
            if self.state().await? != *state || !self.is_due(state, timeout) {
                return Some(false);
            }

            if agrees {
                supporters.insert(voter);
            } else {
                supporters.remove(&voter);
            }

            answers.push(ask(voter, INTERVAL));
        }
        Some(true)
    }

    async fn state(&self) -> Option<VoterState> {
        let state = self.raft.with_raft_state(|state| VoterState {
            vote: *state.vote_ref(),
            contact_at: state.vote_last_modified(),
            is_leader: state.server_state.is_leader(),
            membership: state.membership_state.effective().membership().clone(),
        });
        let state = state.await.ok()?;

        if let Some(at) = state.contact_at {
            self.leader_deadline
                .send_replace(at + self.tolerated_silence(state.vote) + LEADER_GRACE);
        }
        Some(state)
    }
}

/// The end of the log, after all writes that Raft has received. `None` if Raft has stopped.
///
/// openraft shows it only in the response to a vote. The lowest possible vote changes nothing.
pub(super) async fn last_log_id(raft: &Raft) -> Option<Option<LogId>> {
    Some(
        raft.vote(VoteRequest::new(Vote::default(), None))
            .await
            .ok()?
            .last_log_id,
    )
}

/// Whether a voter would elect a candidate whose log ends at `last_log_id`.
///
/// A voter that has lost its data casts no vote. With its support, a candidate with a short log
/// would raise the term forever, and keep the only electable server from winning.
fn would_vote(
    voter: &ServerInfo,
    record: Option<&MemberRecord>,
    last_log_id: Option<LogId>,
) -> bool {
    let has_lost_data =
        voter.pristine && record.and_then(|record| record.store) != Some(voter.store);
    !has_lost_data && !voter.view.has_leader && voter.view.last_log_id <= last_log_id
}
