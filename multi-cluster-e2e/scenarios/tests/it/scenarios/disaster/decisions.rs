//! Fences, revocations, removals and grants, also for a cluster that reaches no server.

use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::set_link;
use multi_cluster_e2e_scenarios::{isthmus_json, stop_lab};
use serde_json::json;

use super::*;

async fn wait_unserved(lab: &Lab, from: &str, service: &str) -> anyhow::Result<()> {
    let url = format!("http://{service}.demo.svc.clusterset.local:8080/");

    retry(&format!("{from} to lose {service}"), async || {
        let response = lab.curl(from, &url).await;
        ensure!(response.and_then(|it| it.backend()).is_err());
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_without_servers_is_named_and_learns_from_its_peers() -> anyhow::Result<()> {
    let lab = start(LabSpec {
        wan: "east-west=2ms".parse()?,
        ..LabSpec::default()
    })
    .await?;
    set_link(&lab, ["south", "servers"], LinkStatus::Down)?;
    add_exporter(&lab, "west", "later")?;
    wait_served(&lab, "south", "later", "west").await?;

    let fence = isthmus_json(
        &lab,
        &[
            "drain",
            "west",
            "--service=demo/whoami",
            "--over=1s",
            "--fence",
            "--force",
        ],
    )
    .await?;
    assert_eq!(fence["unconfirmed"], json!(["south"]));
    wait_served(&lab, "south", "whoami", "east").await?;

    // South has this export only from the record of west.
    let agent = "spiffe://lab/isthmus/agent/west";
    let revocation = isthmus_json(&lab, &["trust", "revoke", agent]).await?;
    assert!(revocation["unconfirmed"].to_string().contains("south"));
    wait_unserved(&lab, "south", "later").await?;
    wait_served(&lab, "south", "echo", "west").await?;
    assert_eq!(
        isthmus_json(&lab, &["trust", "status"]).await?["revoked"],
        json!([agent])
    );

    let removal = isthmus_json(&lab, &["clusters", "remove", "west", "--force"]).await?;
    assert_eq!(removal["unconfirmed"], json!(["south"]));
    wait_unserved(&lab, "south", "echo").await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_return_after_a_grant_is_corrected_at_once() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    for namespaces in ["other", "*"] {
        succeed(
            &lab,
            &[
                "clusters",
                "allow",
                "west",
                "--force",
                "--namespaces",
                namespaces,
            ],
        )
        .await?;
    }

    retry("the export in the catalog", async || {
        succeed(&lab, &["explain", "demo/echo", "--from=south"]).await
    })
    .await?;
    wait_served(&lab, "south", "echo", "west").await?;

    stop_lab(&lab).await
}
