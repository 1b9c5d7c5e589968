//! End-to-end tests of user scenarios, with real processes, in `tests/it`; this library has what
//! they share.
//!
//! Each test starts a lab of its own and removes it. The programs must exist: `make test-system`
//! builds them first.

pub mod failover;
pub mod paths;
pub mod shares;

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use tokio::process::Command;

/// Maximum time to wait for a condition.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a lab with one server and these clusters on random ports; `spec` has the other settings.
pub async fn start_lab(clusters: &[&str], spec: LabSpec) -> anyhow::Result<Arc<Lab>> {
    let clusters = clusters
        .iter()
        .map(|id| id.parse())
        .collect::<Result<Vec<_>, _>>()?;

    Lab::temporary(LabSpec {
        servers: 1,
        clusters,
        ports: PortChoice::Random,
        ..spec
    })
    .await
}

/// Starts a lab with one server and the clusters `east` and `west`.
pub async fn start_small_lab() -> anyhow::Result<Arc<Lab>> {
    start_lab(&["east", "west"], LabSpec::default()).await
}

/// Starts a lab with one server, these clusters and their Envoys, but without services.
pub async fn start_empty_lab(clusters: &[&str]) -> anyhow::Result<Arc<Lab>> {
    start_lab(
        clusters,
        LabSpec {
            envoy: true,
            samples: false,
            ..LabSpec::default()
        },
    )
    .await
}

/// Stops a lab, without waiting until its gateways have drained the test's connections.
pub async fn stop_lab(lab: &Lab) -> anyhow::Result<()> {
    for name in lab.processes().keys() {
        lab.stop(name, true).await?;
    }
    lab.down().await
}

/// Repeats `attempt` until it succeeds.
pub async fn retry<T>(
    what: &str,
    attempt: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    Ok(wait_until(what, TIMEOUT, || async {
        Ok(Condition::from_result(attempt().await))
    })
    .await?
    .0)
}

/// Result of a program that has exited. `Display` shows everything, for messages of assertions.
#[derive(Debug, Clone)]
pub struct ProgramOutput {
    /// Exit code; `None` if a signal ended the program.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl fmt::Display for ProgramOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "exit code {:?}\n{}{}",
            self.code, self.stdout, self.stderr
        )
    }
}

/// Runs a program of this workspace until it exits.
pub async fn run(program: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let path = Binaries::locate()?.program(program)?;
    let running = Command::new(path).args(args).kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, running)
        .await
        .with_context(|| format!("{program} {args:?} did not exit"))??;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();

    Ok(ProgramOutput {
        code: output.status.code(),
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
    })
}

/// Runs a daemon with a configuration file until it exits.
pub async fn run_daemon(program: &str, config: &Path) -> anyhow::Result<ProgramOutput> {
    run(program, &["--config", &config.display().to_string()]).await
}

/// Runs `isthmus` as the operator of a lab.
pub async fn run_isthmus(lab: &Lab, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let servers: Vec<String> = lab
        .topology()
        .api_addresses()
        .iter()
        .map(ToString::to_string)
        .collect();

    let servers = servers.join(",");
    let identity = lab.layout().admin().display().to_string();

    run(
        "isthmus",
        &[&["--servers", &servers, "--identity", &identity], args].concat(),
    )
    .await
}

/// Runs `isthmus -o json` as the operator of a lab, and parses its output. An error unless it
/// succeeds.
pub async fn isthmus_json(lab: &Lab, args: &[&str]) -> anyhow::Result<serde_json::Value> {
    let output = run_isthmus(lab, &[&["-o", "json"], args].concat()).await?;
    ensure!(output.code == Some(0), "isthmus {args:?}: {output}");
    serde_json::from_str(&output.stdout).with_context(|| output.to_string())
}

/// Waits until `find` returns a value for the `/status` of the daemon at `address`, and returns it.
pub async fn wait_status<T>(
    lab: &Lab,
    address: SocketAddr,
    what: &str,
    find: impl Fn(&serde_json::Value) -> Option<T>,
) -> anyhow::Result<T> {
    let check = || async {
        Ok(match lab.observer().status(address).await {
            Ok(status) => {
                find(&status).map_or_else(|| Condition::NotMet(status.to_string()), Condition::Met)
            }
            Err(error) => Condition::NotMet(format!("{error:#}")),
        })
    };
    Ok(wait_until(what, TIMEOUT, check).await?.0)
}

/// Waits until `matches` is true for the `/status` of the daemon at `address`.
pub async fn wait_status_matches(
    lab: &Lab,
    address: SocketAddr,
    what: &str,
    matches: impl Fn(&serde_json::Value) -> bool,
) -> anyhow::Result<()> {
    wait_status(lab, address, what, |status| {
        if matches(status) { Some(()) } else { None }
    })
    .await
}

/// Waits until `service` responds to a client in cluster `from`, and returns the cluster that
/// responded.
pub async fn answering_cluster(lab: &Lab, from: &str, service: &str) -> anyhow::Result<String> {
    let url = format!("http://{service}.demo.svc.clusterset.local:8080/");
    let check = || async {
        Ok(Condition::from_result(
            lab.curl(from, &url)
                .await
                .and_then(|response| response.backend()),
        ))
    };

    let (backend, _) =
        wait_until(&format!("{service} to respond to {from}"), TIMEOUT, check).await?;
    Ok(backend.cluster)
}
