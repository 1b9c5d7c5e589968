//! A small run of each benchmark, so that they keep working. Only sizes in bytes must meet their
//! targets.

use std::process::Command;

use anyhow::ensure;
use multi_cluster_e2e_lab::wan::{LinkMode, check_nat_support};
use serde_json::Value;

fn run(args: &[&str]) -> anyhow::Result<()> {
    results(args).map(drop)
}

fn results(args: &[&str]) -> anyhow::Result<Vec<Value>> {
    let output = Command::new(env!("CARGO_BIN_EXE_isthmus-bench"))
        .args(args)
        .args(["-o", "json"])
        .output()?;

    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && !stderr.contains("timed out"),
        "{args:?}: {stderr}"
    );

    let results: Vec<Value> = stdout
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;

    let has_samples = |result: &Value| result.get("samples").and_then(Value::as_u64) > Some(0);
    ensure!(
        !results.is_empty() && results.iter().all(has_samples),
        "{args:?}: {stdout}"
    );

    Ok(results)
}

#[test]
fn propagation() -> anyhow::Result<()> {
    run(&["propagation", "-n", "1"])
}

#[test]
fn propagation_on_kubernetes() -> anyhow::Result<()> {
    run(&[
        "propagation",
        "--kubernetes",
        "-n",
        "2",
        "--services",
        "2",
        "--endpoints",
        "6",
        "--burst",
        "2",
    ])
}

#[test]
fn plan() -> anyhow::Result<()> {
    run(&["plan", "--clusters", "10", "--services", "20", "-n", "2"])
}

#[test]
fn failover() -> anyhow::Result<()> {
    run(&["failover", "-n", "1", "--rate", "50", "--fault", "killed"])
}

#[test]
fn envoy() -> anyhow::Result<()> {
    run(&["envoy", "--rounds", "1", "--requests", "2"])
}

#[test]
fn raft() -> anyhow::Result<()> {
    run(&[
        "raft",
        "--writers",
        "2",
        "--watchers",
        "0",
        "--seconds",
        "1",
    ])
}

#[test]
fn scale() -> anyhow::Result<()> {
    run(&[
        "scale",
        "--clusters",
        "3",
        "--services",
        "2",
        "--endpoints",
        "2",
        "--changes",
        "5",
        "--seconds",
        "2",
    ])
}

#[test]
fn sidecars() -> anyhow::Result<()> {
    run(&["sidecars", "--sidecars", "3", "--services", "2", "-n", "2"])
}

#[test]
fn growth() -> anyhow::Result<()> {
    let sizes = [
        "--pods=20",
        "--nodes=4",
        "--endpoints=1000",
        "--imports=2",
        "--connections=2000",
    ];
    let results = results(&[&["growth", "--samples=2", "--seconds=3"], &sizes[..]].concat())?;

    for case in ["large service", "stalled downloads", "stalled uploads"] {
        let result = results
            .iter()
            .find(|result| result.get("case") == Some(&case.into()));
        ensure!(
            result.and_then(|it| it.get("met")) == Some(&true.into()),
            "{case}: {result:?}"
        );
    }
    Ok(())
}

#[test]
fn ingress() -> anyhow::Result<()> {
    run(&["ingress", "--routes=10", "-n", "2"])
}

#[test]
fn replicas() -> anyhow::Result<()> {
    run(&["replicas", "--sidecars", "4", "--services", "2"])
}

#[test]
fn trust() -> anyhow::Result<()> {
    run(&["trust", "-n", "5"])
}

#[test]
fn idle() -> anyhow::Result<()> {
    run(&["idle", "--seconds", "1"])
}

#[test]
fn measurements() -> anyhow::Result<()> {
    run(&["measurements", "--case", "slow"])
}

#[test]
fn gateway() -> anyhow::Result<()> {
    run(&["gateway", "--rounds", "1", "--seconds", "1", "--idle", "10"])
}

#[test]
fn wan() -> anyhow::Result<()> {
    if LinkMode::detect() == LinkMode::Proxy {
        federation_testkit::skip("links with real packets need root");
        return Ok(());
    }

    run(&[
        "wan",
        "--case=upload,mixed",
        "--round-trip=2ms",
        "--bandwidth=20mbit",
        "--seconds=1",
    ])
}

#[test]
fn wan_relays() -> anyhow::Result<()> {
    if check_nat_support().is_err() {
        federation_testkit::skip("real NAT needs root and nft");
        return Ok(());
    }

    run(&[
        "wan",
        "--relays",
        "--clusters=2,3",
        "--round-trip=2ms",
        "--bandwidth=20mbit",
        "--seconds=1",
    ])
}
