//! A real Prometheus fires the critical alerts when the servers lose their quorum or their data.

use std::time::Duration;

use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_scenarios::{run_isthmus, start_small_lab, stop_lab};

use super::files::Query;
use super::prometheus::Prometheus;

/// The longest `for` of these alerts is one minute.
const TIMEOUT: Duration = Duration::from_secs(180);

async fn wait_firing(prometheus: &Prometheus<'_>, labels: &str) -> anyhow::Result<()> {
    let text = format!(r#"ALERTS{{alertstate="firing", {labels}}}"#);

    prometheus
        .wait_data(
            &Query {
                origin: "the alert".to_owned(),
                text,
            },
            TIMEOUT,
        )
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_survivor_raises_the_alarm_and_can_be_backed_up() -> anyhow::Result<()> {
    let spec = LabSpec {
        servers: 3,
        clusters: vec!["east".parse()?],
        samples: false,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };
    let lab = Lab::temporary(spec).await?;
    let prometheus = Prometheus::start(&lab).await?;

    // A follower that survives keeps its term, and so remembers the leader.
    run_isthmus(&lab, &["members", "transfer-leadership", "--to", "1"]).await?;
    for server in ["server-1", "server-2"] {
        lab.stop(server, true).await?;
    }
    wait_firing(&prometheus, r#"alertname="IsthmusControlPlaneDown""#).await?;

    let check = run_isthmus(&lab, &["check", "--critical-only"]).await?;
    assert_eq!(check.code, Some(1), "{check}");

    let file = lab.layout().root().join("backup").display().to_string();
    let saved = run_isthmus(&lab, &["snapshot", "save", &file]).await?;
    assert!(
        saved.code == Some(0) && saved.stderr.contains("no quorum"),
        "{saved}"
    );

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_server_raises_the_alarm() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let prometheus = Prometheus::start(&lab).await?;

    lab.stop("server-1", true).await?;
    std::fs::remove_dir_all(lab.layout().server(1).join("data"))?;
    lab.start("server-1").await?;
    wait_firing(
        &prometheus,
        r#"alertname="IsthmusOutage", problem="data_lost""#,
    )
    .await?;

    stop_lab(&lab).await
}
