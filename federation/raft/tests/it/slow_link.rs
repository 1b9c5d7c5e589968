//! Replication over a link with little bandwidth.

use std::time::Duration;

use federation_kit::testing::eventually;
use federation_model::ServerId;
use federation_raft::Member;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::MissedTickBehavior;

use crate::harness::{Group, TIMEOUT, token, tokens};

/// Forwards at most 100 kB per second to `server`. Responses are not limited.
async fn relay(mut client: TcpStream, server: String) -> std::io::Result<((), u64)> {
    let mut server = TcpStream::connect(server).await?;
    let ((mut requests, mut to_client), (mut responses, mut to_server)) = (client.split(), server.split());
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

#[tokio::test(flavor = "multi_thread")]
async fn server_catches_up_although_the_log_takes_longer_than_a_heartbeat() {
    let mut group = Group::start(1).await;
    let leader = group.leader().await;
    for entry in 0..100 {
        leader.propose((0..10).map(|command| token(entry * 10 + command)).collect()).await.unwrap();
    }
    let member = group.start_joining(ServerId(2)).await;
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let behind_link = Member { raft: link.local_addr().unwrap().to_string(), api: member.api };
    tokio::spawn(async move {
        while let Ok((client, _)) = link.accept().await {
            tokio::spawn(relay(client, member.raft.clone()));
        }
    });
    leader.add_learner(ServerId(2), behind_link).await.unwrap();
    eventually(TIMEOUT, async || tokens(group.node(ServerId(2))) == tokens(&leader)).await.unwrap();
    group.stop().await;
}
