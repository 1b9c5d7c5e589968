//! Resource usage of gateways, compared with HAProxy in the same run.
//!
//! First, one program relays TLS connections. It decrypts nothing. So a client only sends a real
//! ClientHello, and the server returns whatever it receives. Then, two programs encrypt the
//! connections of clients and decrypt them again.

pub(crate) mod agent;
pub(crate) mod load;
pub(crate) mod pair;
pub(crate) mod relay;

use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use self::load::{Echo, Load};
use self::relay::Relay;
use crate::bench_result::BenchResult;
use crate::program::median;

/// Number of connections with requests at the same time.
const CONNECTIONS: usize = 64;
/// How long closed connections may need memory.
const CLOSE_TIME: Duration = Duration::from_secs(5);

/// Measures in this many rounds, in which both programs take turns, with this number of idle
/// connections.
///
/// # Errors
/// If a program cannot start, or a request fails.
pub async fn measure(rounds: usize, seconds: u64, idle: usize) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        rounds > 0 && seconds > 0 && idle > 0,
        "--rounds, --seconds and --idle must be at least 1"
    );
    let directory = tempfile::tempdir()?;
    let echo = Echo::start().await?;
    let ours = Relay::isthmus(directory.path(), echo.address).await?;
    let theirs = Relay::haproxy(directory.path(), echo.address).await?;
    let time = Duration::from_secs(seconds);
    let mut results = Vec::new();
    for (load, name, unit) in [
        (Load::Requests(CONNECTIONS), "requests", "us"),
        (Load::Connections(CONNECTIONS), "connections", "us"),
        (Load::Bulk, "bulk", "us/MB"),
    ] {
        results.extend(
            compare(
                ("gateway", "haproxy"),
                &ours,
                theirs.as_ref(),
                (load, name, unit),
                rounds,
                time,
            )
            .await?,
        );
    }
    let (own, kept) = memory(&ours, idle).await?;
    let mut result =
        BenchResult::lower_is_better("gateway", "idle", "memory", "B", own, idle as u64);
    if let Some(theirs) = &theirs {
        result = result.compared_with("haproxy", memory(theirs, idle).await?.0);
    }
    results.push(result);
    results.push(BenchResult::lower_is_better(
        "gateway",
        "idle",
        "kept",
        "B",
        kept,
        idle as u64,
    ));
    drop((ours, theirs));

    let ours = pair::isthmus(directory.path(), echo.address).await?;
    let theirs = pair::haproxy(directory.path(), echo.address).await?;
    for (load, name, unit) in [
        (Load::Requests(CONNECTIONS), "pair requests", "us"),
        (Load::Connections(CONNECTIONS), "pair connections", "us"),
        (Load::Bulk, "pair bulk", "us/MB"),
        (Load::Download, "pair download", "us/MB"),
    ] {
        results.extend(
            compare(
                ("gateway", "haproxy"),
                &ours,
                theirs.as_ref(),
                (load, name, unit),
                rounds,
                time,
            )
            .await?,
        );
    }
    let mut own = Vec::new();
    let mut other = Vec::new();
    for _ in 0..rounds {
        own.push(at_once(&ours, idle).await?);
        if let Some(theirs) = &theirs {
            other.push(at_once(theirs, idle).await?);
        }
    }
    let result = BenchResult::lower_is_better(
        "gateway",
        "pair at once",
        "time",
        "ms",
        median(&own),
        rounds as u64,
    );
    results.push(if theirs.is_some() {
        result.compared_with("haproxy", median(&other))
    } else {
        result
    });
    Ok(results)
}

/// CPU time and rate of a load, in turns.
pub(crate) async fn compare(
    (benchmark, peer): (&'static str, &'static str),
    ours: &Relay,
    theirs: Option<&Relay>,
    (load, name, unit): (Load, &'static str, &'static str),
    rounds: usize,
    time: Duration,
) -> anyhow::Result<[BenchResult; 2]> {
    let all: Vec<&Relay> = std::iter::once(ours).chain(theirs).collect();
    let mut measured = vec![(Vec::new(), Vec::new()); all.len()];
    for _ in 0..rounds {
        for (relay, (cpu, rate)) in all.iter().zip(&mut measured) {
            let before = relay.cpu()?;
            let start = Instant::now();
            let count = load::run(relay.address, &relay.hello, load, time).await?;
            cpu.push((relay.cpu()? - before).as_secs_f64() * 1e6 / count);
            rate.push(count / start.elapsed().as_secs_f64());
        }
    }

    let samples = rounds as u64;
    let mut medians = measured
        .iter()
        .map(|(cpu, rate)| (median(cpu), median(rate)));
    let (cpu, rate) = medians.next().unwrap_or((f64::NAN, f64::NAN));

    let rate_unit = if load.counts_megabytes() {
        "MB/s"
    } else {
        "1/s"
    };

    let cpu = BenchResult::lower_is_better(benchmark, name, "cpu", unit, cpu, samples);
    let rate = BenchResult::higher_is_better(benchmark, name, "rate", rate_unit, rate, samples);

    Ok(match medians.next() {
        Some(theirs) => [
            cpu.compared_with(peer, theirs.0),
            rate.compared_with(peer, theirs.1),
        ],
        None => [cpu, rate],
    })
}

/// The time in milliseconds to open this number of connections at once.
async fn at_once(relay: &Relay, count: usize) -> anyhow::Result<f64> {
    let start = Instant::now();
    load::open_at_once(relay.address, &relay.hello, count).await?;
    let time = start.elapsed();
    sleep(CLOSE_TIME).await;
    Ok(time.as_secs_f64() * 1e3)
}

/// Memory per idle connection, and how much of it remains after all have been opened and closed
/// three times.
async fn memory(relay: &Relay, count: usize) -> anyhow::Result<(f64, f64)> {
    let resident = || relay.memory();
    let before = resident();
    let mut open = f64::NAN;

    for _ in 0..3 {
        let connections = load::open(relay.address, &relay.hello, count).await?;
        open = resident();
        drop(connections);
        sleep(CLOSE_TIME).await;
    }

    Ok((
        (open - before) / count as f64,
        (resident() - before) / count as f64,
    ))
}
