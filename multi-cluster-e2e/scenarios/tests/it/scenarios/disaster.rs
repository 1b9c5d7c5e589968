//! The day on which the servers or their data are lost. West exports `echo`, east and west export
//! `whoami`, and south has the clients.

mod decisions;
mod histories;
mod manual_failover;
mod serial_numbers;
mod survivors;

use std::sync::Arc;

use anyhow::ensure;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::{
    ProgramOutput, answering_cluster, retry, run_isthmus, start_lab,
};

async fn start(spec: LabSpec) -> anyhow::Result<Arc<Lab>> {
    let lab = start_lab(&["east", "west", "south"], spec).await?;
    let policy = "
apiVersion: isthmus.dev/v1alpha1
kind: FailoverPolicy
metadata: {name: whoami, namespace: demo}
spec: {services: [whoami], clusters: [west, east], return: {afterSeconds: 0, overSeconds: 0}}";

    lab.save_manifest_text("south", "policy.yaml", policy)?;
    wait_served(&lab, "south", "whoami", "west").await?;

    Ok(lab)
}

/// Waits until `by` answers several requests in a row.
async fn wait_served(lab: &Lab, from: &str, service: &str, by: &str) -> anyhow::Result<()> {
    retry(&format!("{by} to serve {service} for {from}"), async || {
        for _ in 0..5 {
            let cluster = answering_cluster(lab, from, service).await?;
            ensure!(cluster == by, "{cluster} has answered");
        }
        Ok(())
    })
    .await
}

async fn succeed(lab: &Lab, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let output = run_isthmus(lab, args).await?;
    ensure!(output.code == Some(0), "isthmus {args:?}: {output}");

    Ok(output)
}

/// Waits until `isthmus check` fails with this problem.
async fn wait_problem(lab: &Lab, problem: &str) -> anyhow::Result<()> {
    retry(problem, async || {
        let output = run_isthmus(lab, &["check", "-o", "json"]).await?;
        ensure!(
            output.code == Some(1) && output.stdout.contains(problem),
            "{output}"
        );
        Ok(())
    })
    .await
}

/// The option that names the agents of these clusters.
fn agents(lab: &Lab, clusters: &[&str]) -> anyhow::Result<String> {
    let addresses = clusters
        .iter()
        .map(|name| Ok(lab.cluster(name)?.agent_http.to_string()));

    Ok(format!(
        "--agents={}",
        addresses.collect::<anyhow::Result<Vec<_>>>()?.join(",")
    ))
}

/// Exports `service` from `cluster`, with these annotations.
fn annotate(
    lab: &Lab,
    cluster: &str,
    service: &str,
    annotations: &[(&str, &str)],
) -> anyhow::Result<()> {
    let mut manifest = lab.sample_manifest(cluster, service)?;
    manifest.annotations = annotations
        .iter()
        .map(|(key, value)| (format!("isthmus.dev/{key}"), (*value).to_owned()))
        .collect();

    lab.save_manifest(cluster, &manifest)
}
