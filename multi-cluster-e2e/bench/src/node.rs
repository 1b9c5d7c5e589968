//! Resource usage of node proxies, compared with ztunnel in the same run. Pods and the agent are
//! fakes.

mod fake_agent;
mod fake_pod;
mod light;
mod remote;
mod ztunnel;

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use federation_trust::DomainCa;
use tokio::net::TcpListener;
use tokio::time::sleep;

use self::fake_agent::FakeAgent;
use self::fake_pod::FakePod;
use crate::bench_result::BenchResult;
use crate::gateway::agent::new_ca;
use crate::gateway::compare;
use crate::gateway::load::{Echo, Load};
use crate::gateway::relay::Relay;

const NODE: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 254);
const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 2);
/// The server's port behind the node proxies.
const PORT: u16 = 9_000;
const LOADS: [(Load, &str, &str); 4] = [
    (Load::Requests(64), "requests", "us"),
    (Load::Connections(16), "connections", "us"),
    (Load::Bulk, "bulk", "us/MB"),
    (Load::Download, "download", "us/MB"),
];
/// Longer than the proxy needs to return unused memory.
const SETTLE_TIME: Duration = Duration::from_secs(12);

/// Starts this program again as the first process of new namespaces, so that no rule or connection
/// affects the machine.
///
/// # Errors
/// If `unshare` is missing.
pub fn isolate() -> anyhow::Result<()> {
    if std::process::id() == 1 {
        return fake_pod::create_bridge();
    }
    Err(Command::new("unshare")
        .args(["--net", "--pid", "--kill-child", "--mount-proc"])
        .args(std::env::args_os())
        .exec())
    .context("cannot run unshare")
}

/// Measures the CPU time in this many rounds, and then the memory.
///
/// # Errors
/// If a program cannot start, or a request fails.
pub async fn measure(rounds: usize, ztunnel: Option<&Path>) -> anyhow::Result<Vec<BenchResult>> {
    let ca = Arc::new(new_ca("west")?);
    let mut results = cpu(&ca, rounds, ztunnel).await?;
    results.extend(memory(&ca).await?);
    Ok(results)
}

async fn cpu(
    ca: &Arc<DomainCa>,
    rounds: usize,
    ztunnel: Option<&Path>,
) -> anyhow::Result<Vec<BenchResult>> {
    let directory = tempfile::tempdir()?;
    let client = FakePod::start(CLIENT).await?;
    let server = FakePod::start(SERVER).await?;
    client.attach()?;
    server.attach()?;

    let _plain = Echo::serve(TcpListener::bind(remote::PLAIN_SERVER).await?)?;
    let (gateway, _agent) = remote::start(directory.path(), ca).await?;

    let _servers = [server.echo(PORT)?, server.echo(ztunnel::PORT)?];
    let mut agents = Vec::new();
    let mut ours = Vec::new();

    for pod in [&client, &server] {
        let (agent, proxy) = FakeAgent::start(ca).await?;
        agent.configure(std::slice::from_ref(pod), 1).await?;
        agents.push(agent);
        ours.push(proxy);
    }

    let theirs = ztunnel
        .map(|binary| ztunnel::start(binary, directory.path(), [&client, &server]))
        .transpose()?;

    let measure = async move {
        let relay = |port, programs| {
            Relay::new(
                SocketAddr::from((SERVER, port)),
                b"hello"[..].into(),
                programs,
                Vec::new(),
            )
        };

        let ours = relay(PORT, ours).await?;
        let theirs = match theirs {
            Some(programs) => Some(relay(ztunnel::PORT, programs).await.context("ztunnel")?),
            None => None,
        };
        let mut results = Vec::new();

        for load in LOADS {
            results.extend(
                compare(
                    ("node", "ztunnel"),
                    &ours,
                    theirs.as_ref(),
                    load,
                    rounds,
                    Duration::from_secs(1),
                )
                .await?,
            );
        }

        results.extend(remote::measure(&ours, &gateway, rounds).await?);

        let pairs = Vec::from_iter([&ours].into_iter().chain(&theirs));
        results.extend(light::measure(&pairs, rounds).await?);
        Ok(results)
    };

    // All sockets of this thread belong to the client.
    let in_pod = move || {
        client.network()?.enter(|| {
            Ok(tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(measure))
        })?
    };

    tokio::task::spawn_blocking(in_pod).await?
}

/// A node with 100 pods and 1,000 services, at first and after all pods were replaced ten times.
async fn memory(ca: &Arc<DomainCa>) -> anyhow::Result<Vec<BenchResult>> {
    let (agent, proxy) = FakeAgent::start(ca).await?;
    let mut results = Vec::new();
    let mut previous = Vec::new();

    for round in 0..=10 {
        let pods = futures::future::try_join_all(
            (0..100).map(|host| FakePod::start(Ipv4Addr::new(10, 2, round, host))),
        )
        .await?;

        if round == 0 {
            agent.configure(&pods, 1_000).await?;
        } else {
            agent.replace(&previous, &pods).await?;
        }

        previous = pods;
        let case = match round {
            0 => "100 pods",
            10 => "1,000 replaced",
            _ => continue,
        };

        sleep(SETTLE_TIME).await;
        let files = std::fs::read_dir(format!("/proc/{}/fd", proxy.pid()))?.count();

        results.push(BenchResult::lower_is_better(
            "node",
            case,
            "memory",
            "MB",
            proxy.memory() / 1e6,
            1,
        ));

        results.push(BenchResult::lower_is_better(
            "node",
            case,
            "descriptors",
            "",
            files as f64,
            1,
        ));
    }

    Ok(results)
}
