//! Two clusters get the same CA key, so that each can issue certificates for the other. This is
//! reported.

use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::topology::Trust;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, run_isthmus, start_lab};

use super::openssl::{CREATE, EC, KEY_USAGE, sh};

#[tokio::test(flavor = "multi_thread")]
async fn clusters_with_the_same_ca_key_are_reported() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            trust: Trust::Shared,
            ..LabSpec::default()
        },
    )
    .await?;

    assert!(
        !run_isthmus(&lab, &["status"])
            .await?
            .stdout
            .contains("CA key"),
        "a shared root is no shared key"
    );

    let dir = tempfile::tempdir()?;
    sh(dir.path(), &format!("{CREATE} {EC} {KEY_USAGE}")).await?;

    for cluster in ["east", "west"] {
        let files = lab.layout().cluster_ca(cluster);
        // The key first: the agents use the files when they match.
        std::fs::copy(dir.path().join("ca-key.pem"), files.join("ca-key.pem"))?;
        std::fs::copy(dir.path().join("ca-cert.pem"), files.join("cert-chain.pem"))?;
    }

    let expected = "clusters east, west use the same CA key";

    for command in [&["status"][..], &["trust", "status"]] {
        let reported = || async {
            let text = run_isthmus(&lab, command).await?.stdout;
            Ok(if text.contains(expected) {
                Condition::Met(())
            } else {
                Condition::NotMet(text)
            })
        };
        wait_until("the shared CA key to be reported", TIMEOUT, reported).await?;
    }

    let logged = || async {
        let log = std::fs::read_to_string(lab.layout().log("east-agent"))?;
        let reported = log.contains("other clusters use the CA key of this cluster");
        Ok(if reported {
            Condition::Met(())
        } else {
            Condition::NotMet(log)
        })
    };

    wait_until(
        "the agent of east to log the shared CA key",
        TIMEOUT,
        logged,
    )
    .await?;
    lab.down().await
}
