//! Cases that occur too rarely in a group of real servers.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_model::UnixMillis;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::CommittedLeaderId;
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::AppendEntriesResponse;

use super::*;
use crate::metrics::Metrics;
use crate::peer::transport::{Rpc, Transport, TransportError};
use crate::peer::wire::{AppendRequest, AppendResult};
use crate::store::codec::encode;
use crate::store::durable::DurabilityTracker;
use crate::store::engine::Directory;
use crate::types::{LogId, Member, MemberRecord, Vote};

const SECOND: Duration = Duration::from_secs(1);

/// Connects to servers that have all adopted a higher vote.
#[derive(Debug)]
struct HigherVote(Vote);

impl Transport for HigherVote {
    fn call<'a>(
        &'a self,
        _target: ServerId,
        _address: Option<&'a Member>,
        rpc: Rpc,
        _payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, TransportError>> {
        let response: AppendResult = Ok(AppendEntriesResponse::HigherVote(self.0));
        async move {
            match rpc {
                Rpc::Append => {
                    encode(&response).map_err(|error| TransportError::Failed(Box::new(error)))
                }
                _ => Err(TransportError::Timeout(timeout)),
            }
        }
        .boxed()
    }
}

/// Starts a single server and waits until it leads. All servers that it calls answer with `vote`.
async fn leader(directory: &std::path::Path, vote: Vote) -> Node {
    let me = Member {
        api: "s1:1".to_owned(),
        raft: "s1:2".to_owned(),
    };

    let (node, _handler) = Node::start_with(NodeDependencies {
        id: ServerId(1),
        clusterset: "lab".parse().unwrap(),
        members: BTreeMap::from([(ServerId(1), me)]),
        join: false,
        new_store_id: 1,
        disk: Arc::new(Directory::open(directory.to_owned()).unwrap()),
        transport: Arc::new(HigherVote(vote)),
        timing: Timing::default(),
        clock: Clock::of(|| UnixMillis(1)),
        disk_space: DiskSpace::measured_by(0, || Ok(u64::MAX)),
        changes: 16,
        metrics: Metrics::default(),
        hooks: None,
    })
    .await
    .unwrap();

    let mut leadership = node.leadership();
    tokio::time::timeout(10 * SECOND, leadership.wait_for(Leadership::is_leader))
        .await
        .unwrap()
        .unwrap();
    node
}

#[tokio::test]
async fn leader_steps_down_before_its_replication_sees_a_higher_vote() {
    let directory = tempfile::tempdir().unwrap();
    let higher = Vote::new(9, 2);
    let node = leader(directory.path(), higher).await;

    let mut peer = node
        .inner
        .network
        .clone()
        .new_client(2, &MemberRecord::default())
        .await;

    let vote = node.inner.raft.metrics().borrow().vote;
    let request = AppendRequest {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };

    let response = peer
        .append_entries(request, RPCOption::new(SECOND))
        .await
        .unwrap();
    assert_eq!(response, AppendEntriesResponse::HigherVote(higher));

    let known = node
        .inner
        .raft
        .with_raft_state(|state| *state.vote_ref())
        .await
        .unwrap();
    assert_eq!(known, higher);

    node.shutdown().await;
}

#[tokio::test]
async fn followers_learn_of_a_commit_after_the_leaders_flush() {
    let tracker = DurabilityTracker::new();
    let transport = Arc::new(HigherVote(Vote::new(9, 2)));
    let mut network = Network::new(
        ServerId(1),
        BTreeMap::new(),
        transport,
        tracker.durability(),
    );

    let mut peer = network.new_client(2, &MemberRecord::default()).await;
    let committed = LogId::new(CommittedLeaderId::new(1, 1), 1);

    let request = AppendRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: Some(committed),
    };

    tracker.begin_flush(1, 1);
    let mut append = Box::pin(peer.append_entries(request, RPCOption::new(SECOND)));
    assert!(
        append.as_mut().now_or_never().is_none(),
        "sent before the flush has finished"
    );

    tracker.finish_flush(1, Ok(()));
    assert!(append.await.is_ok());
}
