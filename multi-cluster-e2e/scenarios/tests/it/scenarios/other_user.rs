//! Another user of the machine reads probes and metrics, but neither the dashboard nor a status
//! page.

use std::io::ErrorKind;
use std::net::SocketAddr;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::stop_lab;
use tokio::process::Command;

const OTHER_USER: u32 = 65_534;

async fn status_for_other_user(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let output = Command::new("curl")
        .args(["--disable", "--silent", "--noproxy", "*"])
        .args(["--output", "/dev/null", "--write-out", "%{http_code}"])
        .arg(format!("http://{address}{path}"))
        .uid(OTHER_USER)
        .output()
        .await?;
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn other_user_reads_only_probes_and_metrics() -> anyhow::Result<()> {
    if let Err(error) = Command::new("true").uid(OTHER_USER).status().await
        && matches!(
            error.kind(),
            ErrorKind::PermissionDenied | ErrorKind::InvalidInput
        )
    {
        federation_testkit::skip("only root can start a process as another user");
        return Ok(());
    }

    let lab = Lab::temporary(LabSpec {
        envoy: true,
        ..LabSpec::default()
    })
    .await?;
    let server = lab.topology().servers[0].http;
    let east = lab.cluster("east")?;
    let envoy = east.envoy.as_ref().context("east has no Envoy")?.admin;

    for (address, path, expected) in [
        (server, "/dashboard/api/v1/audit", "403"),
        (server, "/status", "403"),
        (server, "/readyz", "200"),
        (east.agent_http, "/view", "403"),
        (east.agent_http, "/metrics", "200"),
        (east.gateway_http, "/config", "403"),
        (envoy, "/config_dump", "403"),
        (envoy, "/stats/prometheus", "200"),
    ] {
        lab.observer().get(address, path).await?;
        let status = status_for_other_user(address, path).await?;
        ensure!(status == expected, "{address}{path}: {status}");
    }

    stop_lab(&lab).await
}
