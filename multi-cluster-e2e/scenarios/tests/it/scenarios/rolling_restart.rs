//! All servers restart one by one while clusters publish and watch: no write fails, and no watch
//! receives a second snapshot.

use std::collections::BTreeMap;

use multi_cluster_e2e_history::{Event, History, WatcherName, check};
use multi_cluster_e2e_torture::federation::{Federation, FederationSpec};

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_fails_no_write_and_resends_no_snapshot() -> anyhow::Result<()> {
    // Watches change servers only when theirs stops.
    let mut federation = Federation::up(&FederationSpec {
        switch_servers: false,
        ..FederationSpec::default()
    })
    .await?;
    let revisions = rolling_restart(&mut federation).await;
    let history = federation.recorder.history();
    federation.down().await?;
    let (before, after) = revisions?;

    let report = check(&history);
    assert_eq!(report.violations, []);
    assert_eq!(report.counts.refused, 0);
    assert_eq!(
        report.counts.proposed, report.counts.acknowledged,
        "a write was not acknowledged"
    );
    assert!(after > before, "no write during the restarts");
    let repeated: Vec<_> = snapshots(&history)
        .into_iter()
        .filter(|(_, count)| *count > 1)
        .collect();
    assert_eq!(repeated, [], "a second snapshot was sent");
    Ok(())
}

/// Returns the last acknowledged revision before and after.
async fn rolling_restart(federation: &mut Federation) -> anyhow::Result<(u64, u64)> {
    federation.settle().await?;
    let before = federation.recorder.acknowledged_revision().0;
    federation.resume_writes();

    for server in federation.servers.ids() {
        federation.servers.stop(server).await?;
        let revision = federation.recorder.acknowledged_revision();
        federation.wait_for_write_after(revision).await?;
        federation.servers.start(server)?;
        federation.servers.wait_ready(server).await?;
    }

    federation.settle().await?;
    Ok((before, federation.recorder.acknowledged_revision().0))
}

/// Number of snapshots for each watch. Reads of the catalog by operators are not watches.
fn snapshots(history: &History) -> BTreeMap<&WatcherName, usize> {
    let mut counts = BTreeMap::new();
    for event in &history.events {
        if let Event::SnapshotBegan { watcher } = event
            && !watcher.0.starts_with("operator")
        {
            *counts.entry(watcher).or_default() += 1;
        }
    }

    counts
}
