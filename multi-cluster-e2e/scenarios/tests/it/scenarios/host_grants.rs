//! `isthmus dns revoke` removes the grants of one host from the federation servers.

use anyhow::ensure;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::{isthmus_json, retry, run_isthmus, start_lab, stop_lab};

const HOST: &str = "www.g.test";
const WILDCARD: &str = "*.g.test";

#[tokio::test(flavor = "multi_thread")]
async fn dns_revoke_removes_only_the_grants_of_its_host() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            samples: false,
            ..LabSpec::default()
        },
    )
    .await?;
    for host in [WILDCARD, HOST] {
        isthmus_json(&lab, &["dns", "grant", host, "--clusters", "east"]).await?;
    }
    wait_listed(&lab, [true, true]).await?;

    let notes = revoke(&lab).await?;
    ensure!(
        notes.contains("the grant of *.g.test applies to www.g.test"),
        "{notes}"
    );
    ensure!(!notes.contains("had no grant"), "{notes}");
    wait_listed(&lab, [true, false]).await?;

    let notes = revoke(&lab).await?;
    ensure!(notes.contains("www.g.test had no grant"), "{notes}");
    stop_lab(&lab).await
}

/// Revokes the grants of the host, and returns the standard error of the command.
async fn revoke(lab: &Lab) -> anyhow::Result<String> {
    let output = run_isthmus(lab, &["dns", "revoke", HOST]).await?;
    ensure!(
        output.code == Some(0) && output.stdout.trim() == "www.g.test has no grant",
        "{output}"
    );
    Ok(output.stderr)
}

/// Waits until `dns hosts` lists the wildcard and the host as expected.
async fn wait_listed(lab: &Lab, expected: [bool; 2]) -> anyhow::Result<()> {
    let is_listed = async || {
        let hosts = isthmus_json(lab, &["dns", "hosts"]).await?.to_string();
        ensure!(
            [WILDCARD, HOST].map(|host| hosts.contains(host)) == expected,
            "{hosts}"
        );
        Ok(())
    };
    retry("the list of hosts to follow the grants", is_listed).await
}
