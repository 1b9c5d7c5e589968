//! What two replicas of an agent need for many sidecars, and what one needs when the other is
//! killed.
//!
//! Each replica has half of the sidecars. Then the leader is killed. `recovery` ends when its
//! sidecars have their complete configuration from the other replica, which has reviewed none of
//! their tokens before.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use federation_kit::file_limit::raise_file_limit;
use multi_cluster_e2e_lab::ca::write_secret;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};

use super::cluster::MeshCluster;
use super::proxy::{Connect, Part, Proxy};
use super::{CALLED, Changes};
use crate::bench_result::BenchResult;
use crate::kubernetes::services::{self, Service};
use crate::lab::interruptible;
use crate::samples::{Samples, millis};

/// The process of the replica that remains.
const FOLLOWER: &str = "east-agent-2";
/// Number of endpoint changes in each measurement.
const CHANGES: u32 = 20;
/// Number of sidecars that start at the same time.
const BATCH: usize = 50;

/// Measures two replicas with this number of sidecars and services.
///
/// # Errors
/// If a program is missing, or the setup fails.
pub async fn measure(sidecars: usize, services: usize) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        sidecars > 1 && services > 0,
        "--sidecars must be at least 2, and --services at least 1"
    );
    raise_file_limit();

    let cluster =
        MeshCluster::start("[replicas]\nname = 'first'\nlisten = '127.0.0.1:0'\n").await?;
    let measured = interruptible(run(&cluster, sidecars, services)).await;
    let measured = measured.map_err(|error| cluster.with_log(&error));
    cluster.stop().await?;
    measured
}

async fn run(
    cluster: &MeshCluster,
    sidecars: usize,
    services: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    eprintln!("writing {services} services and {sidecars} pods");
    let mut services = services::services(services, 2 * services);
    cluster.create_services(&services).await?;
    let pods = cluster.create_pods(&services, sidecars).await?;
    cluster.create_rules(&services).await?;
    let called = cluster.addresses(services.iter().take(CALLED)).await?;
    let leader = cluster.agent.agent_name();
    let to_leader = cluster.connector(cluster.control).await?;
    let to_follower = cluster.connector(add_replica(cluster).await?).await?;
    let (applied, mut changes) = Changes::new(sidecars);
    let is_killed = Arc::new(AtomicBool::new(false));
    let to_leader = until(Arc::clone(&is_killed), to_leader, Arc::clone(&to_follower));
    eprintln!("connecting the sidecars");
    let before = cluster.cpu(&leader)? + cluster.cpu(FOLLOWER)?;
    let mut pods = pods.into_iter();
    let mut tasks = Vec::new();
    for first in (0..sidecars).step_by(BATCH) {
        for (number, pod) in (first..first + BATCH).zip(&mut pods) {
            let connect = Arc::clone(if number < sidecars / 2 {
                &to_leader
            } else {
                &to_follower
            });
            tasks
                .push(Proxy::new(number, pod, Arc::clone(&called), applied.clone()).start(connect));
        }

        changes
            .wait_for(first..tasks.len(), Part::Everything, Instant::now())
            .await?;
    }
    let start_cpu =
        (cluster.cpu(&leader)? + cluster.cpu(FOLLOWER)? - before) / u32::try_from(sidecars)?;

    let result = |case: &str, metric, unit, value| {
        BenchResult::lower_is_better(
            "replicas",
            format!("{case}-{sidecars}"),
            metric,
            unit,
            value,
            1,
        )
    };
    let called = services.get_mut(..called.len()).context("no services")?;
    let (time, cpu) = change_endpoints(cluster, called, &mut changes, &leader).await?;
    let mut results = vec![
        result("two", "new-sidecar-cpu", "ms", millis(start_cpu)),
        result("two", "endpoint-p50", "ms", time),
        result("two", "endpoint-cpu", "ms", millis(cpu)),
        result(
            "two",
            "rss",
            "MB",
            cluster
                .megabytes(&leader)?
                .max(cluster.megabytes(FOLLOWER)?),
        ),
    ];

    eprintln!("killing the leader");
    changes.settle().await;
    let start = Instant::now();
    let before = cluster.cpu(FOLLOWER)?;
    is_killed.store(true, Ordering::Relaxed);
    cluster.lab.stop(&leader, true).await?;
    let recovery = changes
        .wait_for(0..sidecars / 2, Part::Everything, start)
        .await?;
    results.push(result("recovery", "time", "ms", millis(recovery)));
    results.push(result(
        "recovery",
        "cpu",
        "ms",
        millis(cluster.cpu(FOLLOWER)? - before),
    ));
    let (time, cpu) = change_endpoints(cluster, called, &mut changes, FOLLOWER).await?;
    results.extend([
        result("one", "endpoint-p50", "ms", time),
        result("one", "endpoint-cpu", "ms", millis(cpu)),
        result("one", "rss", "MB", cluster.megabytes(FOLLOWER)?),
    ]);
    Ok(results)
}

/// Returns the median time until all sidecars have a change, in milliseconds, and the CPU time of
/// `agent` for each.
async fn change_endpoints(
    cluster: &MeshCluster,
    called: &mut [Service],
    changes: &mut Changes,
    agent: &str,
) -> anyhow::Result<(f64, Duration)> {
    changes.settle().await;
    let before = cluster.cpu(agent)?;

    let mut times = Samples::default();
    for index in (0..called.len()).cycle().take(CHANGES as usize) {
        changes.settle().await;
        let service = called.get_mut(index).context("no services")?;
        service.toggle_endpoint();
        let start = Instant::now();
        cluster.update_endpoints(service).await?;
        times.add(changes.wait(Part::Endpoint, start).await?);
    }

    Ok((
        times.percentile_ms(50),
        (cluster.cpu(agent)? - before) / CHANGES,
    ))
}

/// Connects to `first` until the flag is set, and then to `second`.
fn until(flag: Arc<AtomicBool>, first: Connect, second: Connect) -> Connect {
    Arc::new(move || {
        if flag.load(Ordering::Relaxed) {
            second()
        } else {
            first()
        }
    })
}

/// Starts the second replica, and returns its address for sidecars.
async fn add_replica(cluster: &MeshCluster) -> anyhow::Result<SocketAddr> {
    let lab = &cluster.lab;
    let mut ports = Ports::new(PortChoice::Random);
    let control = ports.pick(cluster.control.ip(), 0)?;
    let http = ports.pick(cluster.control.ip(), 0)?;
    let directory = lab.layout().cluster("east");
    let mut config: toml::Value =
        toml::from_str(&std::fs::read_to_string(directory.join("agent.toml"))?)?;
    let any = "127.0.0.1:0".to_owned();

    for (key, value) in [
        (
            &["data_dir"][..],
            directory.join("data-2").display().to_string(),
        ),
        (&["replicas", "name"], "second".to_owned()),
        (&["control", "listen"], control.to_string()),
        (&["http", "listen"], http.to_string()),
        (&["local", "listen"], any.clone()),
        (&["dns", "listen"], any.clone()),
        (&["sidecars", "webhook"], any),
    ] {
        *key.iter()
            .try_fold(&mut config, |table, name| table.get_mut(name))
            .context("a key is missing")? = value.into();
    }

    let path = directory.join("agent-2.toml");
    write_secret(&path, &toml::to_string(&config)?)?;

    lab.launch(
        FOLLOWER,
        lab.binaries().program("isthmus-agent")?,
        vec!["--config".into(), path.into()],
    )?;

    lab.wait_ready(FOLLOWER, http).await?;
    Ok(control)
}
