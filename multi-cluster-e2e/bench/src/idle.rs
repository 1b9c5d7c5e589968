//! CPU and memory usage of an idle lab, by kind of process.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::process::Status;
use multi_cluster_e2e_lab::process::proc_stat::{ProcStat, resident_kib};

use crate::bench_result::BenchResult;
use crate::lab::interruptible;

/// Target for the whole lab, in percent of one core.
const TARGET_CPU: f64 = 3.0;
/// Target for the whole lab, in MB.
const TARGET_RSS: f64 = 400.0;

#[derive(Debug, Default, Clone, Copy)]
struct Usage {
    processes: u64,
    cpu: Duration,
    resident_kib: u64,
}

/// Runs a lab with three servers and three clusters for this time.
pub async fn measure(seconds: u64) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(seconds > 0, "--seconds must be at least 1");
    let lab = Lab::temporary(LabSpec {
        ports: PortChoice::Random,
        ..LabSpec::default()
    })
    .await?;

    let measured = interruptible(watch(&lab, Duration::from_secs(seconds))).await;
    lab.down().await?;

    let (window, usage_by_kind) = measured?;

    let mut results = Vec::new();
    for (kind, usage) in &usage_by_kind {
        let percent = 100.0 * usage.cpu.as_secs_f64() / window.as_secs_f64();
        let megabytes = usage.resident_kib as f64 * 1024.0 / 1e6;
        let mut cpu =
            BenchResult::lower_is_better("idle", *kind, "cpu", "%", percent, usage.processes);

        let mut rss =
            BenchResult::lower_is_better("idle", *kind, "rss", "MB", megabytes, usage.processes);
        if *kind == ALL {
            cpu = cpu.with_target(TARGET_CPU);
            rss = rss.with_target(TARGET_RSS);
        }

        results.extend([cpu, rss]);
    }

    Ok(results)
}

/// The case for all processes together.
const ALL: &str = "all";

async fn watch(
    lab: &Lab,
    window: Duration,
) -> anyhow::Result<(Duration, BTreeMap<&'static str, Usage>)> {
    let before = readings(lab)?;
    let start = Instant::now();
    tokio::time::sleep(window).await;
    let after = readings(lab)?;
    let duration = start.elapsed();
    let mut usage_by_kind: BTreeMap<&'static str, Usage> = BTreeMap::new();

    for (name, (pid, cpu)) in after {
        let (_, earlier) = before
            .get(&name)
            .with_context(|| format!("{name} started during the measurement"))?;
        let resident =
            resident_kib(pid).with_context(|| format!("{name} exited during the measurement"))?;

        for kind in [kind(&name), ALL] {
            let usage = usage_by_kind.entry(kind).or_default();
            usage.processes += 1;
            usage.cpu += cpu.saturating_sub(*earlier);
            usage.resident_kib += resident;
        }
    }

    Ok((duration, usage_by_kind))
}

fn readings(lab: &Lab) -> anyhow::Result<BTreeMap<String, (u32, Duration)>> {
    let read = |(name, status): (String, Status)| {
        let pid = status
            .pid()
            .with_context(|| format!("{name} is not running"))?;
        let stat = ProcStat::read(pid).with_context(|| format!("{name} has exited"))?;
        Ok((name, (pid, stat.cpu)))
    };
    lab.processes().into_iter().map(read).collect()
}

fn kind(name: &str) -> &'static str {
    match name {
        _ if name.starts_with("server-") => "servers",
        _ if name.ends_with("-agent") => "agents",
        _ if name.ends_with("-gateway") => "gateways",
        _ => "backends",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_has_a_kind() {
        let kinds = ["server-1", "east-agent", "west-gateway", "west-echo-1"].map(kind);
        assert_eq!(kinds, ["servers", "agents", "gateways", "backends"]);
    }
}
