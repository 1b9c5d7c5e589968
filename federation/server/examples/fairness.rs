//! Measures the write latency of a quiet cluster, alone and next to a cluster that writes as fast
//! as it can. Both publish through the same follower of three servers, with TLS and real disks.
//!
//! `cargo run --release -p federation-server --example fairness -- [SECONDS] [ROUNDS]`
//!
//! Each round takes SECONDS alone and SECONDS under load. All rounds run twice: with the default
//! limits, and without rate limit, where only the queue ensures fairness.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "an example may panic"
)]
#![allow(dead_code, reason = "the harness has more than is needed here")]

#[path = "../tests/it/harness.rs"]
mod harness;
#[path = "../tests/it/streams.rs"]
mod streams;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_server::limits::Limits;
use harness::{Federation, export, hello, instance};
use streams::Publisher;

/// Pause between two writes of the quiet cluster.
const PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of unanswered writes of the busy cluster.
const MAX_PENDING: usize = 512;
/// Size of each of these writes.
const WRITE_BYTES: usize = 4_096;

fn main() {
    tokio::runtime::Runtime::new().unwrap().block_on(compare());
}

async fn compare() {
    let mut args = std::env::args()
        .skip(1)
        .map(|arg| arg.parse::<u64>().unwrap());
    let seconds = args.next().unwrap_or(10);
    let rounds = args.next().unwrap_or(3);

    let lifted = Limits {
        changes_per_second: NonZeroU32::MAX,
        changes_burst: NonZeroU32::MAX,
        ..Limits::default()
    };

    for (case, limits) in [
        ("default limits", Limits::default()),
        ("no rate limit", lifted),
    ] {
        let federation = Federation::start_with(limits).await;
        let server = federation.follower().await;
        let busy_enabled = Arc::new(AtomicBool::new(false));
        let busy_writes = Arc::new(AtomicU64::new(0));
        let quiet = open_publisher(&federation, server, "quiet", '1').await;
        let busy = open_publisher(&federation, server, "busy", '2').await;
        let quiet_renewals = tokio::spawn(renew_lease(federation.agent(server, "quiet"), '1'));
        let busy_renewals = tokio::spawn(renew_lease(federation.agent(server, "busy"), '2'));

        let task = tokio::spawn(run_busy_cluster(
            busy,
            Arc::clone(&busy_enabled),
            Arc::clone(&busy_writes),
        ));

        measure(
            case,
            quiet,
            &busy_enabled,
            &busy_writes,
            Duration::from_secs(seconds),
            rounds,
        )
        .await;

        for task in [task, quiet_renewals, busy_renewals] {
            task.abort();
        }

        federation.stop().await;
    }
}

async fn open_publisher(
    federation: &Federation,
    server: usize,
    cluster: &str,
    digit: char,
) -> Publisher {
    let mut publisher = Publisher::open(federation.agent(server, cluster))
        .await
        .unwrap();
    publisher
        .commit(Request::Hello(hello(cluster, digit)))
        .await;
    publisher
}

/// Renews a lease every three seconds, like an agent.
async fn renew_lease(
    mut agent: federation_api::federation::federation_client::FederationClient<
        tonic::transport::Channel,
    >,
    digit: char,
) {
    let (reports, requests) = tokio::sync::mpsc::channel(1);
    let stream = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut leases = agent.report(stream).await.unwrap().into_inner();

    loop {
        reports
            .send(wire::ReportRequest {
                instance: instance(digit),
                version: federation_kit::build_info::VERSION.to_owned(),
                ..Default::default()
            })
            .await
            .unwrap();

        leases.message().await.unwrap();
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
}

async fn run_busy_cluster(
    mut busy: Publisher,
    busy_enabled: Arc<AtomicBool>,
    busy_writes: Arc<AtomicU64>,
) {
    let note = [("note".to_owned(), "x".repeat(WRITE_BYTES))];
    let mut generation = 0;
    let mut pending = 0;

    loop {
        if busy_enabled.load(Ordering::Relaxed) && pending < MAX_PENDING {
            generation += 1;
            let name = format!("s{}", generation % 100);
            let put = wire::Export {
                annotations: note.clone().into(),
                ..export(&name, generation, &[])
            };
            busy.send(Request::Put(put)).await;
            pending += 1;
        } else if pending > 0 {
            busy.next_response().await.unwrap();
            pending -= 1;
            busy_writes.fetch_add(1, Ordering::Relaxed);
        } else {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn measure(
    case: &str,
    mut quiet: Publisher,
    busy_enabled: &AtomicBool,
    busy_writes: &AtomicU64,
    time: Duration,
    rounds: u64,
) {
    let mut generation = 0;

    let mut latencies: [Vec<Duration>; 2] = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (under_load, latencies) in [false, true].into_iter().zip(&mut latencies) {
            busy_enabled.store(under_load, Ordering::Relaxed);

            // Excludes the backlog of the previous phase.
            tokio::time::sleep(Duration::from_secs(2)).await;

            let started = Instant::now();
            while started.elapsed() < time {
                generation += 1;
                let sent = Instant::now();
                quiet
                    .commit(Request::Put(export("quiet", generation, &[])))
                    .await;
                latencies.push(sent.elapsed());
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    busy_enabled.store(false, Ordering::Relaxed);
    let millis = |latencies: &mut Vec<Duration>, percent: usize| {
        latencies.sort_unstable();
        let at = (latencies.len() * percent / 100).min(latencies.len().saturating_sub(1));
        latencies
            .get(at)
            .map_or(f64::NAN, |latency| latency.as_secs_f64() * 1_000.0)
    };

    let [alone, under_load] = &mut latencies;
    for percent in [50, 99] {
        let one = millis(alone, percent);
        let other = millis(under_load, percent);
        println!(
            "{case}: p{percent} alone {one:.2} ms, under load {other:.2} ms, ratio {:.2}",
            other / one
        );
    }

    let busy = busy_writes.load(Ordering::Relaxed);
    println!(
        "{case}: {} and {} writes of the quiet cluster, {busy} of the busy cluster",
        alone.len(),
        under_load.len()
    );
}
