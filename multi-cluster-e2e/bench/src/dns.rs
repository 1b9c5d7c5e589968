//! Resource usage of the agent's DNS server, compared with unbound and with the `kubernetes` plugin
//! of CoreDNS.
//!
//! `dnsperf` asks for the address of each service. The servers take turns.

mod kubernetes;
mod load;
mod server;

use std::time::Duration;

use anyhow::ensure;

pub use self::server::serve;

use self::server::Server;
use crate::bench_result::BenchResult;
use crate::program::median;

/// Number of services for the measurement of the memory.
const MANY_SERVICES: usize = 100_000;

/// Measures with this number of services in this many rounds.
///
/// # Errors
/// If a program cannot start, or does not answer correctly.
pub async fn measure(
    rounds: usize,
    seconds: u64,
    services: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        rounds > 0 && seconds > 0 && services > 0,
        "--rounds, --seconds and --services must be at least 1"
    );

    let directory = tempfile::tempdir()?;
    let mut servers = vec![Server::isthmus(directory.path(), services).await?];
    servers.extend(Server::unbound(directory.path(), services).await?);

    let cluster = kubernetes::Cluster::start(directory.path(), services).await?;
    servers.extend(cluster.as_ref().map(|cluster| &cluster.server).cloned());

    let mut measured = vec![(Vec::new(), Vec::new(), 0.0); servers.len()];
    for _ in 0..rounds {
        for (server, (per_cpu, rate, lost)) in servers.iter().zip(&mut measured) {
            let before = server.process.cpu()?;
            let load = load::run(server, Duration::from_secs(seconds)).await?;
            per_cpu.push(load.completed / (server.process.cpu()? - before).as_secs_f64());
            rate.push(load.completed / load.seconds);
            *lost += load.lost;
        }
    }

    let samples = rounds as u64;

    let mut results = Vec::new();
    for (metric, unit, values) in [
        (
            "per_cpu",
            "1/s",
            measured
                .iter()
                .map(|(per_cpu, ..)| median(per_cpu))
                .collect::<Vec<_>>(),
        ),
        (
            "rate",
            "1/s",
            measured.iter().map(|(_, rate, _)| median(rate)).collect(),
        ),
    ] {
        let (ours, peers) = values.split_first().unwrap_or((&f64::NAN, &[]));
        let ours = BenchResult::higher_is_better("dns", "queries", metric, unit, *ours, samples);
        let compared = servers
            .iter()
            .skip(1)
            .zip(peers)
            .map(|(peer, theirs)| ours.clone().compared_with(peer.name, *theirs));

        results.extend(compared);
        if peers.is_empty() {
            results.push(ours);
        }
    }

    let lost = measured.first().map_or(f64::NAN, |(.., lost)| *lost);
    results.push(BenchResult::lower_is_better(
        "dns", "queries", "lost", "1", lost, samples,
    ));
    drop(servers);

    let many = Server::isthmus(directory.path(), MANY_SERVICES).await?;
    load::run(&many, Duration::from_secs(seconds)).await?;

    results.push(BenchResult::lower_is_better(
        "dns",
        "100000 services",
        "memory",
        "MB",
        many.process.memory() / 1e6,
        1,
    ));
    Ok(results)
}
