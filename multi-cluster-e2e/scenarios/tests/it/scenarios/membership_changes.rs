//! A federation grows from one to five servers and shrinks to three while clusters publish and
//! watch, with the commands in docs/runbooks/servers.md.

use multi_cluster_e2e_history::check;
use multi_cluster_e2e_torture::federation::{Federation, FederationSpec};

#[tokio::test(flavor = "multi_thread")]
async fn federation_grows_from_one_to_five_servers_and_shrinks_to_three() -> anyhow::Result<()> {
    let mut federation = Federation::up(&FederationSpec {
        servers: 1,
        switch_servers: true,
        ..FederationSpec::default()
    })
    .await?;
    let changed = change_members(&mut federation).await;
    let history = federation.recorder.history();
    federation.down().await?;
    changed?;

    let report = check(&history);
    assert_eq!(report.violations, []);
    assert_eq!(report.counts.refused, 0);
    assert_eq!(
        report.counts.proposed, report.counts.acknowledged,
        "a write was not acknowledged"
    );
    Ok(())
}

async fn change_members(federation: &mut Federation) -> anyhow::Result<()> {
    for server in 2..=5 {
        let revision = federation.recorder.acknowledged_revision();
        federation.add_server(server).await?;
        federation.wait_for_write_after(revision).await?;
    }

    assert_voters(federation, &[1, 2, 3, 4, 5]).await?;

    // The first server is probably the leader.
    for server in [1, 5] {
        let revision = federation.recorder.acknowledged_revision();
        federation.remove_server(server).await?;
        federation.wait_for_write_after(revision).await?;
    }

    assert_voters(federation, &[2, 3, 4]).await?;

    federation.settle().await
}

async fn assert_voters(federation: &Federation, expected: &[u64]) -> anyhow::Result<()> {
    let listed = federation
        .servers
        .run_isthmus(&["members", "list", "-o", "json"])
        .await?;

    let listed: serde_json::Value = serde_json::from_str(&listed)?;
    let mut voters: Vec<u64> = listed["members"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|member| member["role"] != "learner")
        .filter_map(|member| member["id"].as_u64())
        .collect();

    voters.sort_unstable();
    assert_eq!(voters, expected, "{listed}");

    Ok(())
}
