//! Propagation time and resource usage with many clusters and three servers.
//!
//! The servers are processes of a lab. All agents run in this process, with only their connection
//! to the federation, by `federation-client`. The benchmark measures, in this order:
//!
//! 1. The first synchronization: all agents start at the same time without any data.
//! 2. Changes at a constant rate: each changes the number of ready endpoints of a service. The time
//!    ends when the view of an importing cluster contains the change or a later one. At most
//!    [`OBSERVERS`] clusters measure it.
//! 3. The failure of the leader: it is killed, and all clusters publish a change.
//!
//! Sent bytes are the gRPC messages of watches, without the overhead of HTTP/2 and TLS.

mod changes;
mod fleet;
pub(crate) mod member;
mod observer;
mod progress;
mod servers;
mod traffic;
mod usage;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use federation_client::admin_streams::StreamError;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::process::proc_stat::{ProcStat, resident_kib};

use self::changes::Changes;
use self::fleet::Fleet;
use self::observer::Observers;
use self::servers::ServerUsage;
use crate::bench_result::BenchResult;
use crate::lab::{interruptible, start_servers};
use crate::samples::millis;

/// Maximum number of clusters that measure the propagation time.
const OBSERVERS: usize = 25;
/// Target for the p99 of the propagation time, in milliseconds.
const TARGET_PROPAGATION: f64 = 100.0;
/// Target for the memory of each server, in MB.
const TARGET_SERVER: f64 = 512.0;
/// Target for the bytes that are sent for a change to each importing cluster.
const TARGET_BYTES: f64 = 1024.0;
/// Target for the first synchronization, in seconds.
const TARGET_SYNC: f64 = 30.0;

/// Target for the disk usage of a server: a multiple of the catalog size, plus a constant in MB.
const TARGET_DISK: (f64, f64) = (3.0, 64.0);
/// Target for the growth of the memory usage, and the minimum duration of a run to check it, in
/// seconds.
const TARGET_GROWTH: (f64, u64) = (1.05, 600);

/// Target for the time from the leader's failure to the next commit, in milliseconds.
const TARGET_COMMIT: f64 = 1_500.0;

/// What to measure.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of clusters.
    pub clusters: usize,
    /// Number of services that each cluster exports.
    pub services: usize,
    /// Number of endpoints of each service.
    pub endpoints: u32,
    /// Changes per second in all clusters together.
    pub changes: u32,
    /// Duration of the changes.
    pub seconds: u64,
    /// Number of other clusters that may import each service; `None` for all.
    pub scope: Option<usize>,
    /// Number of services that each cluster calls all the time.
    pub calls: usize,
}

impl Options {
    fn case(&self) -> String {
        let scope = self
            .scope
            .map_or_else(String::new, |scope| format!(" to {scope}"));

        let calls = if self.calls > 0 {
            format!(", {} called", self.calls)
        } else {
            String::new()
        };

        format!(
            "{}x{}x{}{scope}{calls}",
            self.clusters, self.services, self.endpoints
        )
    }

    /// Number of clusters that import each service.
    fn importers(&self) -> usize {
        let others = self.clusters.saturating_sub(1);
        self.scope.map_or(others, |scope| scope.min(others))
    }
}

/// Runs the benchmark in a temporary lab.
///
/// # Errors
/// If a program is missing, or the clusters do not synchronize in time.
pub async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(options.clusters >= 2, "--clusters must be at least 2");
    ensure!(options.services >= 1, "--services must be at least 1");
    ensure!(
        options.changes >= 1 && options.seconds >= 1,
        "--changes and --seconds must be at least 1"
    );
    ensure!(options.endpoints >= 1, "--endpoints must be at least 1");

    let lab = start_servers().await?;
    let measured = interruptible(run(&lab, options)).await;
    lab.down().await?;
    measured
}

async fn run(lab: &Arc<Lab>, options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    let result = |metric, unit, value, samples| {
        BenchResult::lower_is_better("scale", options.case(), metric, unit, value, samples)
    };
    let count = options.clusters as u64;
    let own_kib = resident_kib(std::process::id()).unwrap_or_default();

    let mut fleet = Fleet::join(lab, options).await?;
    eprintln!(
        "filling the catalog with {} services",
        options.clusters * options.services
    );
    let fill_start = Instant::now();
    fleet.start()?;
    fleet.wait_synced().await?;
    let fill_time = fill_start.elapsed();
    eprintln!("restarting all agents without data");
    fleet.stop().await;
    let sync_start = Instant::now();
    fleet.start()?;
    fleet.wait_synced().await?;
    let sync_time = sync_start.elapsed();
    fleet.wait_published().await?;

    eprintln!(
        "making {} changes per second for {} s",
        options.changes, options.seconds
    );
    let servers = ServerUsage::watch(lab)?;
    let changes = Arc::new(Changes::default());
    let observers = Observers::start(&fleet, &changes, options);
    let sent = servers.sent(lab).await?;
    let cpu = servers.cpu()?;
    let own_cpu = ProcStat::read(std::process::id())
        .map(|stat| stat.cpu)
        .unwrap_or_default();
    let start = Instant::now();
    let (made, changes_time) = changes.make(&fleet, options).await;
    let observed = observers.finish().await?;
    let duration = start.elapsed();
    let percent = |cpu: Duration| 100.0 * cpu.as_secs_f64() / duration.as_secs_f64();
    let cpu = servers.cpu()?.saturating_sub(cpu);
    let own_cpu = ProcStat::read(std::process::id())
        .map(|stat| stat.cpu)
        .unwrap_or_default()
        - own_cpu;
    let sent = servers.sent(lab).await? - sent;
    let agents_kib = resident_kib(std::process::id())
        .unwrap_or_default()
        .saturating_sub(own_kib);
    if observed.missing > 0 {
        eprintln!(
            "{} changes did not arrive, and count as the time waited for them",
            observed.missing
        );
    }

    let used = servers.finish();
    let state = megabytes(catalog_size(lab).await?);
    eprintln!("killing the leader");
    let (first, last) = fleet.kill_leader(lab).await?;

    let samples = &observed.samples;
    let percentile = |metric, percent| {
        result(
            metric,
            "ms",
            samples.percentile_ms(percent),
            samples.count(),
        )
    };
    let deliveries = made.saturating_mul(options.importers() as u64);
    let mut results = vec![
        result("fill", "s", fill_time.as_secs_f64(), count),
        result("first-sync", "s", sync_time.as_secs_f64(), count).with_target(TARGET_SYNC),
        BenchResult::higher_is_better(
            "scale",
            options.case(),
            "changes",
            "1/s",
            made as f64 / changes_time.as_secs_f64(),
            made,
        ),
        percentile("p50", 50),
        percentile("p99", 99).with_target(TARGET_PROPAGATION),
        percentile("max", 100),
        result("sent", "B", sent / deliveries as f64, deliveries).with_target(TARGET_BYTES),
    ];
    results.push(result("state", "MB", state, 1));
    for (name, used) in used {
        let case = format!("{}, {name}", options.case());
        let result = |metric, unit, value| {
            BenchResult::lower_is_better("scale", case.clone(), metric, unit, value, 1)
        };
        let (factor, constant) = TARGET_DISK;
        results.push(
            result("rss", "MB", megabytes(used.max_resident_kib() * 1024))
                .with_target(TARGET_SERVER),
        );

        let (max_growth, min_seconds) = TARGET_GROWTH;
        let growth = result("rss-growth", "x", used.growth());
        results.push(if options.seconds >= min_seconds {
            growth.with_target(max_growth)
        } else {
            growth
        });

        results.push(
            result("disk", "MB", used.max_disk_bytes / 1e6).with_target(factor * state + constant),
        );
    }
    results.extend([
        result(
            "agent-rss",
            "MB",
            megabytes(agents_kib * 1024) / options.clusters as f64,
            count,
        ),
        result("server-cpu", "%", percent(cpu), 3),
        result("agents-cpu", "%", percent(own_cpu), count),
        result(
            "delivery-cpu",
            "us",
            1e6 * (cpu + own_cpu).as_secs_f64() / deliveries as f64,
            deliveries,
        ),
        result("next-commit", "ms", millis(first), 1).with_target(TARGET_COMMIT),
        result("all-commit", "ms", millis(last), count),
    ]);
    Ok(results)
}

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// Size of the catalog in bytes.
async fn catalog_size(lab: &Lab) -> anyhow::Result<u64> {
    let mut bytes = 0;
    let add = |chunk: &[u8]| {
        bytes += chunk.len() as u64;
        anyhow::Ok(())
    };

    match lab.operator()?.backup(add).await {
        Ok(()) => Ok(bytes),
        Err(StreamError::Client(error)) => Err(error.into()),
        Err(StreamError::Callback(error)) => Err(error),
    }
}
