//! Queries of `dnsperf`.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::server::Server;

/// What `dnsperf` has counted.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) completed: f64,
    pub(super) lost: f64,
    pub(super) seconds: f64,
}

/// Asks for this time. All responses must contain an address.
pub(super) async fn run(server: &Server, time: Duration) -> anyhow::Result<Load> {
    let mut dnsperf = Command::new("dnsperf");
    dnsperf.args([
        "-s",
        &server.address.ip().to_string(),
        "-p",
        &server.address.port().to_string(),
    ]);

    dnsperf
        .args(["-c", "16", "-q", "200", "-l", &time.as_secs().to_string()])
        .arg("-d")
        .arg(&server.queries);

    let output = dnsperf
        .kill_on_drop(true)
        .output()
        .await
        .context("dnsperf is missing; install its package")?;

    let text = String::from_utf8_lossy(&output.stdout);
    let number = |label: &str| {
        let value = text
            .lines()
            .find_map(|line| line.trim().strip_prefix(label))?;
        value.split_whitespace().next()?.parse::<f64>().ok()
    };

    let load = || {
        let completed = number("Queries completed:")?;
        let lost = number("Queries lost:")?;
        Some(Load {
            completed,
            lost,
            seconds: number("Run time (s):")?,
        })
    };

    let load = load().with_context(|| format!("unexpected output of dnsperf: {text}"))?;
    let expected = format!("NOERROR {} (100.00%)", load.completed);

    ensure!(
        text.contains(&expected),
        "{} did not answer all queries: {text}",
        server.name
    );
    Ok(load)
}
