//! Servers on real ext4 file systems, which lose their power or fill up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use federation_model::{Command, ServerId};
use federation_raft::{Node, ProposeError};
use federation_testkit::disks::{Disks, Volume, WriteCache, can_mount};
use federation_testkit::eventually;

use crate::harness::{Group, TIMEOUT, padding, token, tokens};

const MIB: u64 = 1024 * 1024;

/// Commits a token in an entry of about `bytes`. Retries while the disk is full or no server leads.
async fn write(node: &Node, number: u64, bytes: usize) {
    let commands: Vec<Command> = vec![token(number), padding(bytes)];
    eventually(TIMEOUT, async || {
        node.propose(commands.clone()).await.is_ok()
    })
    .await
    .unwrap();
}

async fn wait_for_tokens(group: &Group, count: u64) {
    let expected: BTreeSet<u64> = (0..count).collect();
    for node in group.nodes() {
        eventually(TIMEOUT, async || tokens(&node).is_superset(&expected))
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_servers_keep_acknowledged_writes_in_a_common_power_failure() {
    if !can_mount() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disks = Disks::create(dir.path(), 3, 32).unwrap();
    // With so little room, the servers compact all the time.
    let group = Group::on_volumes(&disks.volumes, 16 * MIB).await;
    let leader = group.leader().await;
    let acknowledged = Arc::new(AtomicU64::new(0));

    for cache in [WriteCache::Lost, WriteCache::Kept] {
        let node = leader.clone();
        let count = Arc::clone(&acknowledged);
        let writing = tokio::spawn(async move {
            for bytes in [10, 200_000, 1_000, 30_000].into_iter().cycle() {
                if node
                    .propose(vec![token(count.load(Ordering::SeqCst)), padding(bytes)])
                    .await
                    .is_ok()
                {
                    count.fetch_add(1, Ordering::SeqCst);
                }
            }
        });
        let before = leader.status().snapshot_index;
        eventually(TIMEOUT, async || leader.status().snapshot_index > before)
            .await
            .unwrap();

        disks.volumes[0].commit_journal().unwrap();
        let expected = acknowledged.load(Ordering::SeqCst);
        let copies = disks.after_power_failure(cache).unwrap();
        writing.abort();

        let restarted = Group::on_volumes(&copies, MIB).await;
        wait_for_tokens(&restarted, expected).await;
        write(&restarted.leader().await, u64::MAX, 10).await;
        restarted.stop().await;
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_take_more_entries_than_their_disks_hold_while_a_follower_is_down() {
    if !can_mount() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let volumes = ["1", "2", "3"].map(|name| Volume::create(dir.path().join(name), 48).unwrap());
    let mut group = Group::on_volumes(&volumes, 30 * MIB).await;
    let leader = group.leader().await;
    let follower = group
        .ids()
        .into_iter()
        .find(|id| *id != leader.id())
        .unwrap();
    group.stop_server(follower).await;

    for number in 0..500 {
        write(&leader, number, 100_000).await;
    }
    group.start_server(follower).await;
    wait_for_tokens(&group, 500).await;
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_recovers_from_zero_free_bytes_if_its_state_fits() {
    if !can_mount() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let volumes = [Volume::create(dir.path().join("disk"), 64).unwrap()];
    let group = Group::on_volumes(&volumes, 8 * MIB).await;
    for number in 0..10 {
        write(&group.leader().await, number, 1 << 20).await;
    }
    assert_eq!(group.node(ServerId(1)).status().snapshot_index, 0);
    group.stop().await;

    volumes[0].fill().unwrap();
    let group = Group::on_volumes(&volumes, 8 * MIB).await;
    write(&group.leader().await, 10, 10).await;
    wait_for_tokens(&group, 11).await;
    group.stop().await;

    // The control: compaction cannot free this much, so the server only serves reads and reports
    // its disk.
    let group = Group::on_volumes(&volumes, 32 * MIB).await;
    let node = group.leader().await;
    wait_for_tokens(&group, 11).await;
    node.disk_status()
        .wait_for(|status| status.low)
        .await
        .unwrap();
    assert_eq!(
        node.propose(vec![token(11)]).await,
        Err(ProposeError::DiskFull)
    );
    group.stop().await;
}
