//! What works between the clusters while no server runs.

use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_scenarios::stop_lab;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn survivors_find_new_services_through_nat_and_keep_their_scopes() -> anyhow::Result<()> {
    let lab = start(LabSpec {
        nat: vec!["west".parse()?],
        ..LabSpec::default()
    })
    .await?;
    for process in ["server-1", "east-agent", "east-gateway"] {
        lab.stop(process, true).await?;
    }

    add_exporter(&lab, "west", "rescue")?;
    wait_served(&lab, "south", "rescue", "west").await?;
    wait_served(&lab, "west", "rescue", "west").await?;

    annotate(&lab, "west", "echo", &[("scope", "east")])?;
    retry("echo to leave south", async || {
        let answer = lab
            .dig("south", "echo.demo.svc.clusterset.local", "A")
            .await?;
        ensure!(answer.addresses().is_empty(), "{answer:?}");
        Ok(())
    })
    .await?;

    // The operator reaches only south, which knows that west is alive.
    let south = agents(&lab, &["south"])?;
    let status = run_isthmus(&lab, &["status", &south]).await?;
    let row = |cluster: &str| {
        status
            .stdout
            .lines()
            .find(|line| line.starts_with(cluster))
            .unwrap_or_default()
    };
    assert_eq!(status.code, Some(3), "{status}");
    assert!(
        row("west").contains("answers other clusters") && row("east").contains("no answer"),
        "{status}"
    );

    let explained = run_isthmus(&lab, &["explain", "demo/rescue", "--from=south", &south]).await?;
    assert!(
        explained.stdout.contains("100 %") && explained.stderr.contains("their catalog is"),
        "{explained}"
    );

    // The servers take over without a gap.
    lab.start("server-1").await?;
    retry("the servers to list the service", async || {
        let services = succeed(&lab, &["services"]).await?;
        ensure!(services.stdout.contains("rescue"), "{services}");
        Ok(())
    })
    .await?;
    wait_served(&lab, "south", "rescue", "west").await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn override_ends_a_fence_without_servers_and_is_reported_later() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    succeed(
        &lab,
        &[
            "drain",
            "west",
            "--service=demo/whoami",
            "--over=1s",
            "--fence",
        ],
    )
    .await?;
    wait_served(&lab, "south", "whoami", "east").await?;
    lab.stop("server-1", true).await?;

    // Without Kubernetes, the command prints the manifest.
    let undrain = [
        "undrain",
        "west",
        "--service=demo/whoami",
        &agents(&lab, &["south"])?,
    ];
    let manifest = run_isthmus(&lab, &undrain).await?;
    assert!(manifest.stdout.contains("TrafficOverride"), "{manifest}");

    // The fenced cluster and the cluster of the client both need it.
    lab.save_manifest_text("west", "override.yaml", &manifest.stdout)?;
    wait_served(&lab, "west", "whoami", "west").await?;
    wait_served(&lab, "south", "whoami", "east").await?;
    lab.save_manifest_text("south", "override.yaml", &manifest.stdout)?;
    wait_served(&lab, "south", "whoami", "west").await?;

    // Only the reports of the agents tell the server about the overrides.
    lab.start("server-1").await?;
    let first_check = run_isthmus(&lab, &["check"]).await?;
    assert_ne!(first_check.code, Some(0), "{first_check}");
    wait_problem(&lab, "traffic_overridden").await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_cluster_is_the_last_resort_without_servers() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    succeed(
        &lab,
        &["drain", "west", "--service=demo/whoami", "--over=1s"],
    )
    .await?;
    wait_served(&lab, "south", "whoami", "east").await?;

    for process in ["server-1", "east-agent", "east-gateway"] {
        lab.stop(process, true).await?;
    }
    wait_served(&lab, "south", "whoami", "west").await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_pods_fail_their_health_check() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    annotate(&lab, "west", "whoami", &[("health-check", "/")])?;

    // The kernel still accepts the connections of a stopped process.
    lab.pause("west-whoami-1").await?;
    wait_problem(&lab, "health_check_failing").await?;
    wait_served(&lab, "south", "whoami", "east").await?;

    // The result survives a restart, although the first check takes seconds.
    lab.stop("west-agent", false).await?;
    lab.start("west-agent").await?;
    retry("the agent of west", async || {
        lab.dig("west", "whoami.demo.svc.clusterset.local", "A")
            .await
    })
    .await?;
    let explained = run_isthmus(&lab, &["explain", "demo/whoami", "--from=south"]).await?;
    assert!(explained.stdout.contains("none of 1 ready"), "{explained}");

    lab.resume("west-whoami-1").await?;
    wait_served(&lab, "south", "whoami", "west").await?;

    stop_lab(&lab).await
}
