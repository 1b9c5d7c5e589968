//! All servers are lost. New ones at other addresses start from a backup and have all changes that
//! were acknowledged before it. No watcher receives an older state.

use multi_cluster_e2e_history::check;
use multi_cluster_e2e_torture::federation::{Federation, FederationSpec};

#[tokio::test(flavor = "multi_thread")]
async fn federation_is_restored_from_a_backup_at_other_addresses() -> anyhow::Result<()> {
    let mut federation = Federation::up(&FederationSpec::default()).await?;
    let revisions = replace_servers(&mut federation).await;
    let history = federation.recorder.history();
    federation.down().await?;
    let (before, after) = revisions?;

    let report = check(&history);
    assert_eq!(report.violations, []);
    assert_eq!(
        report.counts.proposed, report.counts.acknowledged,
        "a write was not acknowledged"
    );
    assert!(after > before, "nothing was written to the new servers");
    Ok(())
}

/// Returns the last acknowledged revision of the old servers and of the new ones.
async fn replace_servers(federation: &mut Federation) -> anyhow::Result<(u64, u64)> {
    federation.resume_writes();
    let start = federation.recorder.acknowledged_revision();
    federation.wait_for_write_after(start).await?;
    federation.settle().await?;

    let backup = federation.servers.directory().join("catalog.backup");
    federation
        .servers
        .run_isthmus(&["snapshot", "save", &backup.display().to_string()])
        .await?;
    federation.replace_servers(&backup, &[4, 5, 6]).await?;

    let before = federation.recorder.acknowledged_revision();
    federation.resume_writes();
    federation.wait_for_write_after(before).await?;
    federation.settle().await?;
    Ok((before.0, federation.recorder.acknowledged_revision().0))
}
