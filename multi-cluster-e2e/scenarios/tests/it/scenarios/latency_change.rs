//! The latency to the nearest cluster increases: requests move to the one that is nearer now, and
//! none fails.

use std::time::Duration;

use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec};
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wan::{LinkChange, QualityChange};
use multi_cluster_e2e_scenarios::failover::{
    Proxy, SERVICE, request_spec, unanswered, wait_all_answered_by, wait_answered_by,
};
use multi_cluster_e2e_scenarios::start_lab;

#[tokio::test(flavor = "multi_thread")]
async fn requests_move_to_the_cluster_with_lower_latency() -> anyhow::Result<()> {
    let wan = "east-west=20ms,east-south=60ms".parse()?;
    let lab = start_lab(
        &["east", "west", "south"],
        LabSpec {
            wan,
            ..LabSpec::default()
        },
    )
    .await?;
    add_exporter(&lab, "south", SERVICE)?;

    // Each request needs a new connection, because existing ones stay with their cluster.
    let spec = RequestJournalSpec {
        requests_per_connection: Some(1),
        ..request_spec(&lab, Proxy::Gateway).await?
    };
    let journal = RequestJournal::start(spec).await?;
    wait_all_answered_by(&journal, "west").await?;
    let delay = Some(Duration::from_millis(180));
    lab.wan()?.change(
        ["east", "west"],
        &LinkChange::Quality(QualityChange {
            delay,
            ..QualityChange::default()
        }),
    )?;
    wait_answered_by(&lab, "south").await?;
    wait_all_answered_by(&journal, "south").await?;
    let records = journal.stop().await;
    assert!(
        unanswered(&records).is_empty(),
        "{:?}",
        unanswered(&records)
    );
    lab.down().await
}
