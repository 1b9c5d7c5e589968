//! The leader of the federation servers is killed, and a service that is exported at that moment
//! becomes callable.

use std::time::Instant;

use anyhow::Context;

use crate::check::context::{CheckContext, EAST, ELECTION_TIMEOUT, WEST};
use crate::launch::start_backend;
use crate::ports::{PortChoice, Ports};
use crate::render::manifests::{PodEntry, ServiceManifest};
use crate::topology::LabCluster;

/// The service that is exported while there is no leader.
const SERVICE: &str = "late";
/// The number of its pod in its cluster, after those of the samples.
const POD: u8 = 99;

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let leader = lab
        .operator()?
        .status()
        .await?
        .leader_id
        .context("the federation has no leader")?;
    let servers = &lab.topology().servers;
    let leader = servers
        .iter()
        .find(|s| s.id == leader)
        .context("the leader is not a server of this lab")?;

    let west = lab.cluster(WEST)?;
    let address =
        Ports::new(PortChoice::Random).pick(LabCluster::pod_address(west.octet, POD), 0)?;
    start_backend(lab, "west-late-1", west, SERVICE, "late-1", address)?;

    lab.stop(&leader.name(), true).await?;
    let started = Instant::now();
    let pod = PodEntry {
        name: "late-1".to_owned(),
        address,
        ready: true,
    };
    let manifest = ServiceManifest::exported(west, SERVICE, pod);
    lab.save_manifest(WEST, &manifest)?;
    context.wait_callable(SERVICE, ELECTION_TIMEOUT).await?;
    let callable_after = started.elapsed().as_millis();

    lab.start(&leader.name()).await?;
    lab.wait_ready(&leader.name(), leader.http).await?;
    std::fs::remove_file(west.manifests.join(manifest.file_name()))?;
    let removed_after = context.wait_nxdomain(SERVICE).await?;
    lab.stop("west-late-1", true).await?;
    Ok(format!(
        "the leader, {}, was killed; a service that {WEST} exported at that moment was callable from {EAST} after \
         {callable_after} ms; after its manifest was deleted, its name returned NXDOMAIN within {} ms",
        leader.name(),
        removed_after.as_millis()
    ))
}
