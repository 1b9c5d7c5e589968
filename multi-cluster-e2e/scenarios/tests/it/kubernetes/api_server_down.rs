//! The API server restarts, is down when the agent starts, or has a certificate that the agent does
//! not trust.

use multi_cluster_e2e_kube::certificates::untrusted_ca;
use multi_cluster_e2e_lab::ca::write_secret;
use serde_json::Value;

use super::federation::KubeFederation;

#[tokio::test(flavor = "multi_thread")]
async fn agent_resumes_watches_after_api_server_restart() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("first").await?;
    west.export("first").await?;
    east.wait_import("first").await?;

    for cluster in [east, west] {
        cluster.api.stop_api().await?;
    }

    for cluster in [east, west] {
        cluster.api.start_api().await?;
    }

    west.create_service("second").await?;
    west.export("second").await?;
    east.wait_import("second").await?;
    east.wait_import("first").await?;

    let mut actions = Vec::new();
    federation
        .operator()?
        .audit(0, |record| {
            actions.push(record.action);
            Ok::<_, std::convert::Infallible>(())
        })
        .await?;

    let count = |wanted| actions.iter().filter(|action| *action == wanted).count();
    assert_eq!(
        (count("export_added"), count("export_removed")),
        (2, 0),
        "{actions:?}"
    );

    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_starts_from_snapshot_without_api_server() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    west.wait_condition("echo", "Ready", "True").await?;

    federation
        .wait_saved(west, "objects.snapshot", "echo")
        .await?;

    west.api.stop_api().await?;
    federation.kill_agent(west).await?;
    federation.start_agent(west)?;
    federation
        .wait_ready(&west.lab.agent_name(), west.lab.agent_http)
        .await?;

    let exported = |status: &Value| {
        let Some(exports) = status["exports"].as_array() else {
            return false;
        };
        exports
            .iter()
            .any(|e| e.to_string().contains("echo") && e["state"] == "committed")
    };

    federation
        .wait_status(west, "the agent to export from its snapshot", exported)
        .await?;
    east.wait_import("echo").await?;
    west.api.start_api().await?;
    west.create_service("second").await?;
    west.export("second").await?;
    east.wait_import("second").await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_reports_untrusted_api_server_and_recovers() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    federation.kill_agent(east).await?;

    let untrusted = east.api.kubeconfig_text("agent", &untrusted_ca()?);
    write_secret(&east.api.kubeconfig("agent")?, &untrusted)?;
    federation.start_agent(east)?;

    let reported = |status: &Value| {
        let text = status.to_string().to_lowercase();
        text.contains("certificate") || text.contains("ca ")
    };
    federation
        .wait_status(east, "the agent to report the certificate", reported)
        .await?;

    federation.kill_agent(east).await?;
    east.api.kubeconfig("agent")?;
    federation.start_agent(east)?;
    west.create_service("second").await?;
    west.export("second").await?;
    east.wait_import("second").await?;
    federation.stop().await
}
