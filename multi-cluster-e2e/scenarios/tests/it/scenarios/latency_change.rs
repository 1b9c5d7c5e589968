//! The latency to the nearest cluster increases: requests move to the one that is nearer now, and
//! none fails.

use std::fs;
use std::time::Duration;

use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec};
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wan::{LinkChange, QualityChange};
use multi_cluster_e2e_scenarios::failover::{
    Proxy, SERVICE, request_spec, unanswered, wait_all_answered_by,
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
    // Probe every second, to keep the test short.
    let east = lab.cluster("east")?;
    let config = lab.layout().cluster("east").join("gateway.toml");
    let text = fs::read_to_string(&config)?;
    fs::write(&config, format!("{text}\n[limits]\nprobe_seconds = 1\n"))?;
    lab.stop(&east.gateway_name(), false).await?;
    lab.start(&east.gateway_name()).await?;
    lab.wait_ready(&east.gateway_name(), east.gateway_http)
        .await?;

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
    wait_all_answered_by(&journal, "south").await?;
    let records = journal.stop().await;
    assert!(
        unanswered(&records).is_empty(),
        "{:?}",
        unanswered(&records)
    );
    lab.down().await
}
