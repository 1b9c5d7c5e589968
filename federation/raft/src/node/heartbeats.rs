//! The leader's heartbeats, and which followers acknowledge entries.
//!
//! openraft 0.9 sends a follower one request at a time, so its heartbeats pause for a round trip,
//! or for as long as a large append takes. These heartbeats wait for no response, and use another
//! connection.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use federation_kit::long_link::stall_time;
use federation_model::ServerId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Timing;
use crate::peer::client::Network;
use crate::types::{Membership, Raft, is_quorum};

/// How long a follower on a LAN may leave entries or heartbeats unacknowledged before it is
/// reported.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What the leader knows about its followers. Empty on other servers.
#[derive(Debug, Clone, Default)]
pub(super) struct FollowerHealth {
    /// When a quorum without the stalled members had last answered.
    pub(super) quorum_at: Option<Instant>,
    /// The members that do not acknowledge entries.
    pub(super) stalled: BTreeSet<ServerId>,
}

#[derive(Debug)]
struct Follower {
    /// When it last accepted a heartbeat.
    answered_at: Instant,
    matched: Option<u64>,
    /// When it last acknowledged more entries, or had all.
    advanced_at: Instant,
}

/// Sends heartbeats whenever this server leads, until Raft stops.
pub(super) async fn run(
    raft: Raft,
    network: Network,
    timing: Timing,
    health: watch::Sender<FollowerHealth>,
) -> Option<Infallible> {
    let mut ticks = interval(Duration::from_millis(timing.heartbeat_millis.max(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut followers = BTreeMap::<ServerId, Follower>::new();
    let mut answers = FuturesUnordered::new();
    let network = &network;

    loop {
        tokio::select! {
            biased;
            Some((id, accepted)) = answers.next() => {
                if accepted && let Some(follower) = followers.get_mut(&id) {
                    follower.answered_at = Instant::now();
                }
                continue;
            }
            _ = ticks.tick() => {}
        }

        // A leader whose Raft task or disk hangs must fall silent, so that another server takes
        // over.
        let state =
            raft.with_raft_state(|state| (state.server_state, *state.vote_ref(), state.committed));
        let (role, vote, committed) = state.await.ok()?;
        if !role.is_leader() {
            followers.clear();
            health.send_replace(FollowerHealth::default());
            continue;
        }

        if let Some(committed) = committed {
            network.durability.wait_for(committed.index).await.ok()?;
        }

        let metrics = raft.metrics().borrow().clone();
        let now = Instant::now();
        let membership = metrics.membership_config.membership();
        followers.retain(|id, _| membership.get_node(&id.0).is_some());

        for (id, record) in membership
            .nodes()
            .filter(|(id, _)| ServerId(**id) != network.me)
        {
            let matched = metrics
                .replication
                .as_ref()
                .and_then(|all| all.get(id)?.map(|at| at.index));
            let id = ServerId(*id);
            let record = record.clone();

            let follower = followers.entry(id).or_insert(Follower {
                answered_at: now,
                matched,
                advanced_at: now,
            });

            if matched != follower.matched || matched >= metrics.last_log_index {
                follower.matched = matched;
                follower.advanced_at = now;
            }

            answers.push(async move { (id, network.heartbeat(id, Some(&record), vote).await) });
        }

        health.send_replace(evaluate(&followers, membership, network));
    }
}

fn evaluate(
    followers: &BTreeMap<ServerId, Follower>,
    membership: &Membership,
    network: &Network,
) -> FollowerHealth {
    let mut stalled = BTreeSet::new();

    let mut answered = BTreeMap::from([(network.me, Instant::now())]);
    for (id, follower) in followers {
        let limit = STALL_TIMEOUT + stall_time(network.round_trips.estimate(*id));
        if follower.answered_at.min(follower.advanced_at).elapsed() > limit {
            stalled.insert(*id);
        } else {
            answered.insert(*id, follower.answered_at);
        }
    }

    let has_quorum = |since: &Instant| {
        is_quorum(membership, |id| {
            answered.get(&id).is_some_and(|at| at >= since)
        })
    };

    FollowerHealth {
        quorum_at: answered.values().copied().filter(has_quorum).max(),
        stalled,
    }
}
