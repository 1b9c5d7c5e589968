//! A `FailoverPolicy` applies when it is saved, and requests never leave the allowed regions.

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{
    TIMEOUT, answering_cluster, run_isthmus, start_small_lab, wait_status,
};
use serde_json::Value;

/// Manifest of a policy for one service.
fn policy(service: &str, settings: &str) -> String {
    format!(
        "apiVersion: isthmus.dev/v1alpha1\nkind: FailoverPolicy\nmetadata: {{name: {service}, namespace: demo}}\n\
         spec: {{services: [{service}], {settings}}}\n"
    )
}

/// Output of `isthmus explain` for a service and clients in `east`.
async fn explain(lab: &Lab, service: &str) -> anyhow::Result<Value> {
    let output = run_isthmus(lab, &["-o", "json", "explain", service, "--from", "east"]).await?;
    serde_json::from_str(&output.stdout).with_context(|| output.to_string())
}

/// Waits until the explanation contains `text`, and returns it for the first port.
async fn wait_explanation(lab: &Lab, service: &str, text: &str) -> anyhow::Result<Value> {
    let check = || async {
        let explained = explain(lab, service).await?;
        let port = explained["ports"][0].clone();
        Ok(if port.to_string().contains(text) {
            Condition::Met(port)
        } else {
            Condition::NotMet(port.to_string())
        })
    };

    Ok(wait_until(
        &format!("the explanation to contain {text:?}"),
        TIMEOUT,
        check,
    )
    .await?
    .0)
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_policy_applies_to_its_own_cluster() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    ensure!(answering_cluster(&lab, "east", "echo").await? == "west");
    ensure!(answering_cluster(&lab, "east", "whoami").await? == "east");

    // West is in another region, so no request may go there.
    lab.save_manifest_text(
        "east",
        "residency.yaml",
        &policy("echo", "allowedRegions: [atlantis]"),
    )?;
    let refused = || async {
        let response = lab
            .curl("east", "http://echo.demo.svc.clusterset.local:8080/")
            .await;
        Ok(if response.is_err() {
            Condition::Met(())
        } else {
            Condition::NotMet("requests succeed".to_owned())
        })
    };
    wait_until("requests to fail", TIMEOUT, refused).await?;
    let port = wait_explanation(&lab, "demo/echo", "does not allow region").await?;
    ensure!(
        port["policy"] == "demo/echo" && port["order"][0]["share"] == 0,
        "{port}"
    );
    // The policy of east does not apply to clients in west.
    ensure!(answering_cluster(&lab, "west", "echo").await? == "west");

    lab.save_manifest_text("east", "residency.yaml", &policy("echo", "threshold: 70"))?;
    ensure!(answering_cluster(&lab, "east", "echo").await? == "west");

    // Explicit weights replace the order by distance.
    lab.save_manifest_text(
        "east",
        "canary.yaml",
        &policy("whoami", "weights: {west: 1, east: 1}"),
    )?;
    let both = || async {
        let mut west = 0;
        for _ in 0..40 {
            let response = lab
                .curl("east", "http://whoami.demo.svc.clusterset.local:8080/")
                .await?;
            west += usize::from(response.backend()?.cluster == "west");
        }

        Ok(if (5..=35).contains(&west) {
            Condition::Met(west)
        } else {
            Condition::NotMet(format!("west responded to {west} of 40"))
        })
    };
    let (west, _) = wait_until("both clusters to respond", TIMEOUT, both).await?;
    println!("west responded to {west} of 40 requests with equal weights");
    // The explanation contains the round trip time that the gateway measured.
    wait_explanation(&lab, "demo/whoami", "\"round_trip_micros\":").await?;

    // An invalid policy is reported with its location, and the previous version stays active.
    lab.save_manifest_text(
        "east",
        "canary.yaml",
        &policy("whoami", "order: Latency, clusters: [west]"),
    )?;
    let agent = lab.cluster("east")?.agent_http;
    let problem = wait_status(&lab, agent, "the invalid policy to be reported", |status| {
        let problems = status["source"]["problems"].as_array()?;
        problems
            .iter()
            .find(|problem| problem["file"] == "canary.yaml")
            .cloned()
    });
    let problem = problem.await?;
    ensure!(
        problem["field"] == "spec.order" && problem["line"] == 4,
        "{problem}"
    );
    let status = lab.observer().status(agent).await?;
    ensure!(
        status["policies"].to_string().contains("demo/whoami"),
        "{status}"
    );
    lab.down().await
}
