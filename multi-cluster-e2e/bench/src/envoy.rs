//! CPU time of a client's Envoy for each request to another cluster, compared with another build in
//! the same run.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::process::Status;
use multi_cluster_e2e_lab::process::proc_stat::ProcStat;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;

use crate::bench_result::BenchResult;
use crate::lab::interruptible;
use crate::program::median;

/// Number of connections with requests at the same time.
const CONNECTIONS: u32 = 8;
/// Maximum time of a request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Target for the ratio to the baseline.
const TARGET_RATIO: f64 = 1.15;

/// Sends `requests` requests on each connection and in each round. This build and the one in
/// `baseline` take turns.
///
/// # Errors
/// If a lab cannot start, or a request fails.
pub async fn measure(
    rounds: usize,
    requests: u32,
    baseline: Option<PathBuf>,
) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        rounds > 0 && requests > 0,
        "--rounds and --requests must be at least 1"
    );

    let mut labs = vec![start(None).await?];
    if let Some(dir) = baseline {
        labs.push(start(Some(Binaries::new(dir))).await?);
    }

    let measured = interruptible(median_cpu_micros(&labs, rounds, requests)).await;
    try_join_all(labs.iter().map(|lab| lab.down())).await?;

    let mut medians = measured?.into_iter();
    let ours = medians.next().unwrap_or(f64::NAN);
    let result =
        BenchResult::lower_is_better("envoy", "remote requests", "cpu", "us", ours, rounds as u64);

    Ok(vec![match medians.next() {
        Some(theirs) => result
            .compared_with("baseline", theirs)
            .with_target_ratio(TARGET_RATIO),
        None => result,
    }])
}

async fn start(binaries: Option<Binaries>) -> anyhow::Result<Arc<Lab>> {
    let clusters = vec!["east".parse()?, "west".parse()?];
    let ports = PortChoice::Random;
    Lab::temporary(LabSpec {
        servers: 1,
        clusters,
        envoy: true,
        ports,
        binaries,
        ..LabSpec::default()
    })
    .await
}

async fn median_cpu_micros(
    labs: &[Arc<Lab>],
    rounds: usize,
    requests: u32,
) -> anyhow::Result<Vec<f64>> {
    let mut samples = vec![Vec::new(); labs.len()];
    for _ in 0..rounds {
        for (lab, samples) in labs.iter().zip(&mut samples) {
            let before = envoy_cpu(lab)?;
            try_join_all((0..CONNECTIONS).map(|_| send(lab, requests))).await?;
            let used = envoy_cpu(lab)?.saturating_sub(before);
            samples.push(used.as_secs_f64() * 1e6 / f64::from(CONNECTIONS) / f64::from(requests));
        }
    }

    Ok(samples.iter().map(|samples| median(samples)).collect())
}

/// Sends requests on one connection, from `east` to a service that only `west` exports.
async fn send(lab: &Lab, requests: u32) -> anyhow::Result<()> {
    let envoy = lab
        .cluster("east")?
        .envoy
        .as_ref()
        .context("the lab has no Envoy")?;

    let mut connection = Connection::open(envoy.outbound).await?;
    let host = format!("echo.demo.svc.clusterset.local:{SERVICE_PORT}");
    for _ in 0..requests {
        connection.get(&host, TIMEOUT).await?;
    }

    Ok(())
}

fn envoy_cpu(lab: &Lab) -> anyhow::Result<Duration> {
    let pid = lab
        .processes()
        .get(&lab.cluster("east")?.envoy_name())
        .and_then(Status::pid);
    Ok(pid
        .and_then(ProcStat::read)
        .context("the Envoy of east is not running")?
        .cpu)
}
