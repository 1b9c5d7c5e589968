//! Asks each other member for its state once a second. The answers also measure the round trips.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_kit::exit::chain;
use federation_model::ServerId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::MemberInfo;
use crate::peer::client::{CALL_TIMEOUT, Network};
use crate::types::{MemberRecord, Raft, node_id};

const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the other members, or why they did not answer.
pub type MemberAnswers = BTreeMap<ServerId, Result<MemberInfo, String>>;

/// Keeps `answers` current, forever. A member that does not answer delays no other.
pub(super) async fn run(raft: Raft, network: Network, answers: watch::Sender<MemberAnswers>) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut asked = BTreeSet::new();

    let mut probes = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((id, answer)) = probes.next() => {
                asked.remove(&id);
                answers.send_if_modified(|answers| {
                    // Only reachability is a change. Revisions change all the time.
                    let is_reachable = Result::is_ok(&answer);
                    answers.insert(id, answer).is_none_or(|last| last.is_ok() != is_reachable)
                });
                continue;
            }
            _ = ticks.tick() => {}
        }

        let members = Arc::clone(&raft.metrics().borrow().membership_config);
        let is_member = |id| members.membership().get_node(&node_id(id)).is_some();
        network.round_trips.retain(is_member);
        answers.send_if_modified(|answers| {
            answers.retain(|id, _| is_member(*id));
            false
        });

        for (id, record) in members.nodes().map(|(id, record)| (ServerId(*id), record)) {
            if id != network.me && asked.insert(id) {
                probes.push(probe(&network, id, record.clone(), CALL_TIMEOUT));
            }
        }
    }
}

/// Asks one member for its state.
pub(super) async fn probe(
    network: &Network,
    id: ServerId,
    record: MemberRecord,
    timeout: Duration,
) -> (ServerId, Result<MemberInfo, String>) {
    let info = network
        .server_info(id, Some(&record), timeout)
        .await
        .map(|info| MemberInfo {
            revision: info.applied,
            version: info.version,
            command_set: info.command_set,
            round_trips: info.view.round_trips,
            stalled: info.view.stalled,
        });

    (id, info.map_err(|error| chain(&error).to_string()))
}
