//! A server with a nearly full disk gives up leadership, refuses entries, serves reads, and
//! recovers by itself.

use std::collections::BTreeSet;

use federation_model::ServerId;
use federation_raft::{Node, ProposeError};
use federation_testkit::eventually;

use crate::harness::{Group, MIN_FREE_BYTES, TIMEOUT, token, tokens};

async fn wait_for_status(node: &Node, low: bool) {
    node.disk_status()
        .wait_for(|status| status.low == low)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_full_disk_transfers_leadership_and_recovers() {
    let group = Group::start(3).await;
    let full = group.leader().await;
    full.propose(vec![token(1)]).await.unwrap();
    group.set_free_bytes(full.id(), MIN_FREE_BYTES - 1);
    wait_for_status(&full, true).await;
    eventually(TIMEOUT, async || !full.leadership().borrow().is_leader())
        .await
        .unwrap();
    // Writes continue, also through the server with the full disk, which stores none of them.
    let committed = full.propose(vec![token(2)]).await.unwrap();
    for node in group.nodes().iter().filter(|node| node.id() != full.id()) {
        assert!(node.wait_applied(committed.revision, TIMEOUT).await);
    }
    assert_eq!(tokens(&full), BTreeSet::from([1]), "reads still work");
    // It cannot become the leader again.
    let transferred = group
        .leader()
        .await
        .transfer_leadership(Some(full.id()))
        .await;
    assert!(transferred.is_err(), "{transferred:?}");
    full.propose(vec![token(3)]).await.unwrap();

    group.set_free_bytes(full.id(), MIN_FREE_BYTES * 2);
    wait_for_status(&full, false).await;
    eventually(TIMEOUT, async || tokens(&full) == BTreeSet::from([1, 2, 3]))
        .await
        .unwrap();
    let leads = async || {
        group
            .leader()
            .await
            .transfer_leadership(Some(full.id()))
            .await
            .is_ok()
    };
    eventually(TIMEOUT, leads).await.unwrap();
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_of_the_only_server_refuses_writes_and_serves_reads() {
    let group = Group::start(1).await;
    let node = group.leader().await;
    node.propose(vec![token(1)]).await.unwrap();
    group.set_free_bytes(ServerId(1), 0);
    wait_for_status(&node, true).await;

    assert_eq!(
        node.propose(vec![token(2)]).await,
        Err(ProposeError::DiskFull)
    );
    assert_eq!(tokens(&node), BTreeSet::from([1]));

    group.set_free_bytes(ServerId(1), MIN_FREE_BYTES * 2);
    wait_for_status(&node, false).await;
    node.propose(vec![token(3)]).await.unwrap();
    assert_eq!(tokens(&node), BTreeSet::from([1, 3]));

    group.stop().await;
}
