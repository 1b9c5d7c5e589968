//! Replication over a link with little bandwidth, or with connections that die silently.

use std::time::Duration;

use federation_model::ServerId;
use federation_raft::{Member, Node};
use federation_testkit::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::harness::{Group, TIMEOUT, token, tokens};

/// Forwards at most 100 kB per second to `server`. Responses are not limited.
async fn relay(client: &mut TcpStream, server: String) -> std::io::Result<((), u64)> {
    let mut server = TcpStream::connect(server).await?;
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();

    let forward = async {
        let mut buffer = [0; 1_000];
        let mut rate = tokio::time::interval(Duration::from_millis(10));
        rate.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while let count @ 1.. = requests.read(&mut buffer).await? {
            to_server.write_all(&buffer[..count]).await?;
            rate.tick().await;
        }
        Ok(())
    };

    tokio::try_join!(forward, tokio::io::copy(&mut responses, &mut to_client))
}

/// Adds server 2 as a learner behind a relay. Each value sent to the result stops the open
/// connections without closing them.
async fn add_behind_relay(group: &mut Group, leader: &Node) -> watch::Sender<()> {
    let member = group.start_joining(ServerId(2)).await;
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let behind_link = Member {
        raft: link.local_addr().unwrap().to_string(),
        api: member.api,
    };
    let drop_connections = watch::Sender::new(());
    let drops = drop_connections.clone();

    tokio::spawn(async move {
        while let Ok((mut client, _)) = link.accept().await {
            let server = member.raft.clone();
            let mut dropped = drops.subscribe();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = dropped.changed() => std::future::pending().await,
                    _ = relay(&mut client, server) => {}
                }
            });
        }
    });

    leader.add_learner(ServerId(2), behind_link).await.unwrap();
    drop_connections
}

#[tokio::test(flavor = "multi_thread")]
async fn server_catches_up_although_the_log_takes_longer_than_a_heartbeat() {
    let mut group = Group::start(1).await;
    let leader = group.leader().await;

    for entry in 0..100 {
        leader
            .propose((0..10).map(|command| token(entry * 10 + command)).collect())
            .await
            .unwrap();
    }

    add_behind_relay(&mut group, &leader).await;
    eventually(TIMEOUT, async || {
        tokens(group.node(ServerId(2))) == tokens(&leader)
    })
    .await
    .unwrap();
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_stays_while_one_entry_takes_longer_than_the_election_timeout() {
    let mut group = Group::start(1).await;
    let leader = group.leader().await;
    add_behind_relay(&mut group, &leader).await;
    eventually(TIMEOUT, async || leader.promote(ServerId(2)).await.is_ok())
        .await
        .unwrap();

    let before = leader.status().leadership;
    leader
        .propose((0..2_000).map(token).collect())
        .await
        .unwrap();
    assert_eq!(leader.status().leadership, before);

    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_replace_connections_that_die_silently() {
    let mut group = Group::start(1).await;
    let leader = group.leader().await;
    let drop_connections = add_behind_relay(&mut group, &leader).await;
    eventually(TIMEOUT, async || leader.promote(ServerId(2)).await.is_ok())
        .await
        .unwrap();
    drop_connections.send_replace(());
    leader.propose(vec![token(1)]).await.unwrap();

    let is_measured = async || leader.status().round_trips.contains_key(&ServerId(2));
    eventually(TIMEOUT, is_measured).await.unwrap();
    group.stop().await;
}
