//! Agents need no new token after a long time without power, or after a rotation of the
//! clusterset's CA.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use federation_trust::infra::{admin_id, agent_id};
use federation_trust::owner::read_owner;
use federation_trust::{DomainCa, Identity, Lifetime, PrivateKey, csr};
use multi_cluster_e2e_lab::ca::{issue, write_secret};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{
    TIMEOUT, retry, run_isthmus, start_small_lab, wait_status_matches,
};
use serde_json::Value;

const DAY: Duration = Duration::from_secs(86_400);

fn membership_file(lab: &Lab, cluster: &str) -> PathBuf {
    lab.layout().cluster(cluster).join("data/membership.json")
}

fn membership(lab: &Lab, cluster: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(membership_file(
        lab, cluster,
    ))?)?)
}

/// Restarts the server with a CA that signs, and with one that is only trusted.
async fn restart_server(lab: &Lab, signing: &DomainCa, trusted: &DomainCa) -> anyhow::Result<()> {
    let directory = lab.layout().ca();
    let server = &lab.topology().servers[0];
    lab.stop(&server.name(), false).await?;
    write_secret(&directory.join("cert.pem"), &signing.cert_pem())?;
    write_secret(&directory.join("key.pem"), &signing.key_pem())?;
    write_secret(&directory.join("trusted.pem"), &trusted.cert_pem())?;

    let file = lab.layout().server(server.id).join("server.toml");
    let mut config: toml::Table = std::fs::read_to_string(&file)?.parse()?;
    let ca = config["ca"].as_table_mut().context("no table [ca]")?;
    ca.insert(
        "trusted".to_owned(),
        directory.join("trusted.pem").display().to_string().into(),
    );

    write_secret(&file, &toml::to_string(&config)?)?;
    lab.start(&server.name()).await?;
    lab.wait_ready(&server.name(), server.http).await.map(drop)
}

/// Waits until the agents have stored a membership with exactly these CAs, in this order.
async fn wait_renewed(lab: &Lab, cas: &[&DomainCa]) -> anyhow::Result<()> {
    let expected: String = cas.iter().map(|ca| ca.cert_pem()).collect();
    let check = || async {
        let has_cas =
            |cluster| membership(lab, cluster).is_ok_and(|found| found["bundle"] == expected);
        Ok(if has_cas("east") && has_cas("west") {
            Condition::Met(())
        } else {
            Condition::NotMet("other CAs".to_owned())
        })
    };

    wait_until("the agents to renew their certificates", TIMEOUT, check)
        .await
        .map(drop)
}

/// Replaces the CA of the lab by `new`.
async fn rotate(lab: &Lab, new: &DomainCa) -> anyhow::Result<()> {
    let read = |name| std::fs::read_to_string(lab.layout().ca().join(name));
    let old = DomainCa::load(new.domain(), &read("cert.pem")?, &read("key.pem")?)?;
    restart_server(lab, &old, new).await?;
    wait_renewed(lab, &[&old, new]).await?;
    restart_server(lab, new, &old).await?;
    wait_renewed(lab, &[new, &old]).await?;
    restart_server(lab, new, new).await?;
    wait_renewed(lab, &[new]).await
}

/// Restarts the agent of `west` with a certificate that expired `ago`.
async fn return_after(lab: &Lab, ca: &DomainCa, ago: Duration) -> anyhow::Result<()> {
    let west = lab.cluster("west")?;
    lab.stop(&west.agent_name(), true).await?;
    let key = PrivateKey::generate()?;
    let lifetime = Lifetime::starting_at(SystemTime::now() - ago - DAY, DAY);
    let mut stored = membership(lab, "west")?;
    let text = |field: &str| stored[field].as_str().unwrap_or_default();
    let present = Identity::from_pem(text("certificate"), text("key"))?;
    let owner = read_owner(present.chain().first().context("the chain is empty")?)?.to_string();

    let chain = ca.issue_described(
        &csr::verify_csr(&key.csr()?.0)?,
        present.id(),
        Some(&owner),
        lifetime,
    )?;
    let (certificate, key) = Identity::new(chain, &key)?.to_pem();
    stored["certificate"] = certificate.into();
    stored["key"] = key.as_str().into();
    write_secret(&membership_file(lab, "west"), &stored.to_string())?;
    lab.start(&west.agent_name()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_returns_with_an_expired_certificate_of_a_rotated_ca_unless_it_is_revoked()
-> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let clusterset = &lab.topology().clusterset;
    let west = lab.cluster("west")?;
    let ca = DomainCa::create(
        clusterset,
        Lifetime::starting_at(SystemTime::now() - 200 * DAY, 1_000 * DAY),
    )?;
    rotate(&lab, &ca).await?;
    let admin = issue(&ca, &admin_id(clusterset, "lab")?)?.to_pem();
    for (file, text) in [
        ("cert.pem", admin.0.as_str()),
        ("key.pem", &admin.1),
        ("ca.pem", &ca.cert_pem()),
    ] {
        write_secret(&lab.layout().admin().join(file), text)?;
    }

    return_after(&lab, &ca, 30 * DAY).await?;
    let is_registered = |status: &Value| status["upstream"]["registration"]["state"] == "committed";
    wait_status_matches(
        &lab,
        west.agent_http,
        "the agent to register again",
        is_registered,
    )
    .await?;

    // A new installation has no limit.
    return_after(&lab, &ca, 150 * DAY).await?;
    wait_status_matches(
        &lab,
        west.agent_http,
        "the agent to register again",
        is_registered,
    )
    .await?;

    let file = lab.layout().server(1).join("server.toml");
    let config = std::fs::read_to_string(&file)?;
    write_secret(&file, &format!("max_offline_days = 90\n{config}"))?;
    restart_server(&lab, &ca, &ca).await?;

    return_after(&lab, &ca, 91 * DAY).await?;
    retry("isthmus check to ask for a token", async || {
        let check = run_isthmus(&lab, &["check"]).await?;
        anyhow::ensure!(
            check.stdout.contains("isthmus token create --cluster west"),
            "{check}"
        );
        Ok(())
    })
    .await?;

    let token = run_isthmus(&lab, &["token", "create", "--cluster", "west"]).await?;
    write_secret(
        &lab.layout().cluster("west").join("join-token"),
        &token.stdout,
    )?;
    wait_status_matches(
        &lab,
        west.agent_http,
        "the agent to return with the token",
        is_registered,
    )
    .await?;

    let revoked = run_isthmus(
        &lab,
        &[
            "trust",
            "revoke",
            &agent_id(clusterset, &west.id).to_string(),
        ],
    )
    .await?;
    assert_eq!(revoked.code, Some(0), "{revoked}");
    return_after(&lab, &ca, 30 * DAY).await?;
    let is_denied = || async {
        let log = lab.log_tail(&west.agent_name());
        let is_denied = log
            .lines()
            .any(|line| line.contains("cannot renew") && line.contains("is revoked"));

        Ok(if is_denied {
            Condition::Met(())
        } else {
            Condition::NotMet(log)
        })
    };
    wait_until("the server to deny the renewal", TIMEOUT, is_denied).await?;
    lab.down().await
}
