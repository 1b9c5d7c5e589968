//! Measures how long the group commits nothing after its leader has failed, at the default
//! timeouts. Three servers run in one process, over mTLS on loopback.
//!
//! Run it with `cargo run --release -p federation-raft --example failover [ROUNDS]`.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a measurement that fails may panic"
)]
#![allow(dead_code, reason = "the tests use more of the harness")]
#![allow(clippy::print_stdout, reason = "the figures are the result")]

#[path = "../tests/it/harness.rs"]
mod harness;

use std::time::Instant;

use harness::{Group, token};

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(measure());
}

async fn measure() {
    let rounds: u64 = std::env::args()
        .nth(1)
        .map_or(20, |text| text.parse().unwrap());
    let mut group = Group::start(3).await;
    let mut elections = Vec::new();
    let mut commits = Vec::new();

    for round in 0..rounds {
        let leader = group.leader().await;
        let survivor = group
            .nodes()
            .into_iter()
            .find(|node| node.id() != leader.id())
            .unwrap();

        survivor.propose(vec![token(round)]).await.unwrap();
        let stopping = tokio::spawn({
            let leader = leader.clone();
            async move { leader.shutdown().await }
        });

        // The measurement starts when the leader no longer communicates.
        leader.failed().await;

        let failed_at = Instant::now();
        let mut leadership = survivor.leadership();
        let next = leadership.wait_for(|seen| seen.leader.is_some_and(|next| next != leader.id()));
        let elected = async {
            next.await.unwrap();
            failed_at.elapsed().as_millis()
        };

        let committed = async {
            survivor.propose(vec![token(round)]).await.unwrap();
            failed_at.elapsed().as_millis()
        };

        let (elected, committed) = tokio::join!(elected, committed);
        elections.push(elected);
        commits.push(committed);
        stopping.await.unwrap();
        group.stop_server(leader.id()).await;
        group.start_server(leader.id()).await;
    }

    group.stop().await;

    for (what, mut millis) in [("new leader", elections), ("next commit", commits)] {
        millis.sort_unstable();
        let at = |percent: usize| millis[(millis.len() - 1) * percent / 100];
        println!(
            "{what}: minimum {} ms, median {} ms, maximum {} ms, {rounds} rounds",
            at(0),
            at(50),
            at(100)
        );
    }
}
