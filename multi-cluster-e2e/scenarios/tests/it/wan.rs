//! Long links with real packets. These tests need root.
//!
//! `make wan` sets `ISTHMUS_WAN_LONG`, with which the tests in `endurance` and `paths` take up to
//! ten minutes instead of seconds.

mod balancer;
mod endurance;
mod faults;
mod geo_failover;
mod links;
mod paths;
mod service;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::network::Quality;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::wan::{LinkChange, LinkMode, QualityChange};
use multi_cluster_e2e_scenarios::{TIMEOUT, retry, run_isthmus, stop_lab};

/// The link from the clients to their first choice.
const EAST_WEST: [&str; 2] = ["east", "west"];
const THREE_CLUSTERS: [&str; 3] = ["east", "west", "south"];

/// Returns a mode with real packets. If this process cannot create such links, skips the test and
/// returns `None`.
pub(crate) fn real_links() -> Option<LinkMode> {
    let links = LinkMode::detect();
    if links == LinkMode::Proxy {
        federation_testkit::skip("links with real packets need root, /dev/net/tun and iproute2");
        return None;
    }
    Some(links)
}

/// `None` if the test is skipped. `wan` has the syntax of `isthmus-lab up --wan`.
async fn start_lab(
    servers: usize,
    clusters: &[&str],
    wan: &str,
) -> anyhow::Result<Option<Arc<Lab>>> {
    let Some(links) = real_links() else {
        return Ok(None);
    };

    let clusters = clusters
        .iter()
        .map(|id| id.parse())
        .collect::<Result<_, _>>()?;

    let spec = LabSpec {
        servers,
        clusters,
        wan: wan.parse()?,
        links,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };
    Lab::temporary(spec).await.map(Some)
}

/// Sets round trip and loss. A lab starts faster without them.
pub(crate) fn set_quality(lab: &Lab, ends: [&str; 2], quality: &str) -> anyhow::Result<()> {
    let Quality {
        round_trip, loss, ..
    } = quality.parse()?;

    let change = QualityChange {
        delay: Some(round_trip),
        loss: Some(loss),
        ..QualityChange::default()
    };

    lab.wan()?
        .change(ends, &LinkChange::Quality(change))
        .map(drop)
}

fn seconds(short: u64, long: u64) -> Duration {
    Duration::from_secs(if std::env::var_os("ISTHMUS_WAN_LONG").is_some() {
        long
    } else {
        short
    })
}

/// Checks an invariant every second for `time`.
async fn hold(
    time: Duration,
    mut invariant: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    while started.elapsed() < time {
        ticks.tick().await;
        invariant()
            .await
            .with_context(|| format!("after {:.0?}", started.elapsed()))?;
    }

    Ok(())
}

/// Writes to the catalog.
async fn commit(lab: &Lab) -> anyhow::Result<()> {
    let output = run_isthmus(lab, &["token", "create", "--cluster", "north"]).await?;
    ensure!(output.code == Some(0), "the write failed: {output}");
    Ok(())
}
