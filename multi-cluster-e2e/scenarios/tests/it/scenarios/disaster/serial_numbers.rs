//! The revocation of a single certificate.

use std::fs::read_to_string;
use std::time::SystemTime;

use anyhow::Context;
use federation_trust::svid::serial_of;
use federation_trust::{DomainCa, Identity, Lifetime, PrivateKey, csr, infra};
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_scenarios::{TIMEOUT, isthmus_json, stop_lab};
use serde_json::{Value, json};

use super::*;

fn read_data(lab: &Lab, file: &str) -> anyhow::Result<String> {
    let data = lab.layout().cluster("west").join("data");
    Ok(read_to_string(data.join(file))?)
}

fn serial_of_agent(lab: &Lab) -> anyhow::Result<String> {
    let stored: Value = serde_json::from_str(&read_data(lab, "membership.json")?)?;
    let field = |name: &str| stored[name].as_str().context("no such field");
    let identity = Identity::from_pem(field("certificate")?, field("key")?)?;

    Ok(serial_of(identity.chain().first().context("no certificate")?)?.to_string())
}

/// A certificate that a thief could have taken from a former gateway.
fn serial_of_another_gateway(lab: &Lab) -> anyhow::Result<String> {
    let domain = "west.lab".parse()?;
    let ca = DomainCa::load(
        &domain,
        &read_data(lab, "ca.pem")?,
        &read_data(lab, "ca.key")?,
    )?;
    let request = csr::verify_csr(&PrivateKey::generate()?.csr()?.0)?;
    let lifetime = Lifetime::starting_at(SystemTime::now(), TIMEOUT);
    let chain = ca.issue(&request, &infra::gateway_id(&domain), lifetime)?;

    Ok(serial_of(chain.first().context("no certificate")?)?.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_certificate_of_an_agent_revokes_the_agent() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    let serial = serial_of_agent(&lab)?;
    let revoke = ["trust", "revoke", &serial, "--trust-domain=lab"];

    assert_eq!(isthmus_json(&lab, &revoke).await?["agent"], "west");
    let status = isthmus_json(&lab, &["trust", "status"]).await?;
    let revoked = status["revoked"].as_array().context("no revocations")?;
    assert!(revoked.contains(&json!("spiffe://lab/isthmus/agent/west")));

    succeed(&lab, &[&revoke[..], &["--lift"]].concat()).await?;
    let status = isthmus_json(&lab, &["trust", "status"]).await?;
    assert!(status["revoked"].as_array().is_none_or(Vec::is_empty));
    add_exporter(&lab, "west", "later")?;
    wait_served(&lab, "south", "later", "west").await?;

    stop_lab(&lab).await
}

async fn wait_for_envoy(lab: &Lab, is_served: bool) -> anyhow::Result<()> {
    let url = "http://echo.demo.svc.clusterset.local:8080/";

    retry("the Envoy of south", async || {
        let response = get_through_envoy(lab.cluster("south")?, url).await;
        ensure!(response.and_then(|it| it.backend()).is_ok() == is_served);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn envoys_reject_the_identity_of_a_revoked_certificate_until_its_ca_is_gone()
-> anyhow::Result<()> {
    let lab = start(LabSpec {
        envoy: true,
        ..LabSpec::default()
    })
    .await?;
    wait_for_envoy(&lab, true).await?;
    let serial = serial_of_another_gateway(&lab)?;

    lab.stop("west-agent", true).await?;
    let revoke = ["trust", "revoke", &serial, "--trust-domain=west.lab"];
    let revocation = isthmus_json(&lab, &revoke).await?;
    assert_eq!(revocation["as_server"]["state"], "identity_blocked");
    assert_eq!(revocation["unconfirmed"], json!(["west"]));
    wait_for_envoy(&lab, false).await?;

    // A gateway checks the serial number itself.
    wait_served(&lab, "south", "echo", "west").await?;

    // The rotation begins 10 s after the start, and takes 10 s more.
    lab.start("west-agent").await?;
    retry("the rotation to begin", async || {
        let status = succeed(&lab, &["trust", "status"]).await?;
        ensure!(status.stdout.contains("other CA"), "{status}");
        Ok(())
    })
    .await?;
    wait_for_envoy(&lab, true).await?;

    stop_lab(&lab).await
}
