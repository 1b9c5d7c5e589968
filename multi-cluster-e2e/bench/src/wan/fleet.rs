//! Memory, CPU and the restart of one relay gateway, with many idle clusters behind NAT.
//!
//! Each cluster is a real gateway with a fixed configuration instead of an agent, on loopback. It
//! keeps a reverse session, and probes the relay and, through the relay, one other cluster. The
//! relay probes each cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use agent_data_plane::{GatewayConfig, ReverseCluster};
use anyhow::{Context, ensure};
use federation_model::ClusterId;
use federation_trust::DomainCa;
use multi_cluster_e2e_lab::observe::Observer;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::Options;
use crate::bench_result::BenchResult;
use crate::gateway::agent::{config, new_ca};
use crate::gateway::relay::{run_gateway, start_gateway_with};
use crate::samples::millis;

const RELAY: &str = "relay";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);

/// Compares each number of clusters with linear growth from the first number.
pub(super) async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();

    let mut first = None;
    for &count in &options.clusters {
        let (usage, restart) = relay_usage(count, Duration::from_secs(options.seconds)).await?;
        let [memory, cpu] = usage;
        eprintln!("  {count} clusters: {memory:.1} MB, {cpu:.1} % CPU");

        let (first_count, first_usage) = *first.get_or_insert((count, usage));
        for (((metric, unit), value), base) in [("rss", "MB"), ("cpu", "%")]
            .into_iter()
            .zip(usage)
            .zip(first_usage)
        {
            let result = BenchResult::lower_is_better(
                "wan",
                format!("fleet/{count}"),
                metric,
                unit,
                value,
                1,
            );

            let linear = base * f64::from(count) / f64::from(first_count);
            results.push(if count > first_count {
                result
                    .compared_with("linear", linear)
                    .with_target_ratio(1.0)
            } else {
                result
            });
        }

        results.push(BenchResult::lower_is_better(
            "wan",
            format!("fleet/{count}"),
            "restart",
            "ms",
            millis(restart),
            1,
        ));
    }

    Ok(results)
}

/// Resident memory in MB, and CPU in percent of one core; and the time until a new process reaches
/// all clusters.
async fn relay_usage(count: u16, time: Duration) -> anyhow::Result<([f64; 2], Duration)> {
    let directory = tempfile::tempdir()?;
    let mut ports = Ports::new(PortChoice::Random);
    let mut pick = || ports.pick(Ipv4Addr::LOCALHOST.into(), 0);
    let public = pick()?;
    let internal = pick()?;
    let http = pick()?;
    let relay_ca = new_ca(RELAY)?;
    let mut clusters = Vec::new();
    for number in 0..count {
        let name = format!("c{number}");
        clusters.push((name.parse::<ClusterId>()?, new_ca(&name)?));
    }
    let relay_config = relay_config(&relay_ca, &clusters, internal)?;
    let configs = cluster_configs(&relay_ca, &clusters, public)?;

    let settings =
        format!("listen = '{public}'\ninternal_listen = '{internal}'\nhttp_listen = '{http}'");
    let (relay, _agent) = start_gateway_with(
        &directory.path().join(RELAY),
        &settings,
        relay_ca,
        &relay_config,
    )
    .await?;
    let observer = Observer::new()?;
    let mut gateways = Vec::new();
    for ((id, ca), config) in clusters.into_iter().zip(&configs) {
        let settings = format!("listen = '{}'\nhttp_listen = '{}'", pick()?, pick()?);
        gateways.push(
            start_gateway_with(&directory.path().join(id.as_str()), &settings, ca, config).await?,
        );
    }
    let poll = || async {
        Ok(Condition::from_result(
            expect_all_reachable(&observer, http, count).await,
        ))
    };
    wait_until("the relay to reach all clusters", CONNECT_TIMEOUT, poll).await?;
    // The retries of the start end.
    sleep(time).await;

    let start = Instant::now();
    let before = cpu_time(relay.pid())?;
    sleep(time).await;
    let cpu = cpu_time(relay.pid())?
        .saturating_sub(before)
        .div_duration_f64(start.elapsed());
    let memory = relay.memory();
    expect_all_reachable(&observer, http, count).await?;

    drop(relay);
    let closed = || async {
        Ok(Condition::from_result(
            TcpListener::bind(public)
                .await
                .map(drop)
                .context("it listens"),
        ))
    };
    wait_until("the relay to end", CONNECT_TIMEOUT, closed).await?;
    let start = Instant::now();
    let _relay = run_gateway(&directory.path().join(RELAY))?;
    wait_until("the new relay to reach all clusters", CONNECT_TIMEOUT, poll).await?;
    Ok(([memory / 1e6, cpu * 100.0], start.elapsed()))
}

fn relay_config(
    ca: &DomainCa,
    clusters: &[(ClusterId, DomainCa)],
    internal: SocketAddr,
) -> anyhow::Result<GatewayConfig> {
    let trusted = clusters.iter().map(|(id, ca)| (id.as_str(), ca));
    let mut config = config(&[(RELAY, ca)].into_iter().chain(trusted).collect::<Vec<_>>())?;
    config.paths.internal_addresses.insert(internal);

    for (id, _) in clusters {
        config.peers.insert(id.clone(), [internal].into());
        config
            .paths
            .reverse_from
            .extend([ReverseCluster::entry(id.clone(), true)]);
    }

    Ok(config)
}

/// Each cluster calls the next one in a ring.
fn cluster_configs(
    relay_ca: &DomainCa,
    clusters: &[(ClusterId, DomainCa)],
    public: SocketAddr,
) -> anyhow::Result<Vec<GatewayConfig>> {
    let relay: ClusterId = RELAY.parse()?;
    let shifted = |by| clusters.iter().cycle().skip(by);
    let mut configs = Vec::new();

    for ((own, next), previous) in clusters
        .iter()
        .zip(shifted(1))
        .zip(shifted(clusters.len() - 1))
    {
        let [trust_own, trust_next, trust_previous] =
            [own, next, previous].map(|(id, ca)| (id.as_str(), ca));
        let mut config = config(&[trust_own, trust_next, trust_previous, (RELAY, relay_ca)])?;
        config.peers = [&relay, &next.0]
            .map(|id| (id.clone(), [public].into()))
            .into();

        config
            .paths
            .reverse_to
            .insert(relay.clone(), [public].into());
        config
            .paths
            .relay_addresses
            .insert(next.0.clone(), [(public, relay.clone())].into());
        configs.push(config);
    }

    Ok(configs)
}

/// An answered probe of the relay needs the cluster's reverse session.
async fn expect_all_reachable(
    observer: &Observer,
    relay: SocketAddr,
    count: u16,
) -> anyhow::Result<()> {
    let status = observer.status(relay).await?;
    let links = status
        .get("links")
        .and_then(|links| links.as_array())
        .context("the relay has no links")?;

    let reachable = links
        .iter()
        .filter(|link| link.get("answers").is_some_and(|answers| answers == true))
        .count();
    ensure!(
        reachable == usize::from(count),
        "the relay reaches {reachable} of {count} clusters"
    );
    Ok(())
}

/// The CPU time of all threads. The ticks in `/proc/PID/stat` are too coarse for an idle process.
fn cpu_time(pid: u32) -> anyhow::Result<Duration> {
    let mut total = Duration::ZERO;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).context("the relay has ended")? {
        let times = std::fs::read_to_string(thread?.path().join("schedstat"))?;
        total += Duration::from_nanos(times.split(' ').next().unwrap_or_default().parse()?);
    }
    Ok(total)
}
