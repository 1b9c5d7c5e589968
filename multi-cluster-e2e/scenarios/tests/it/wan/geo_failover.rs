//! Spill-over and a watched drain, with long and lossy links between the clusters and to the
//! federation server.

use anyhow::ensure;
use futures::future::try_join_all;
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::shares::wait_share;
use multi_cluster_e2e_scenarios::{isthmus_json, start_lab};

use super::{EAST_WEST, real_links, set_quality, stop_lab};

/// Declared requests per second of the pod in `east`. The pods take any load, so only the mesh can
/// cause an error.
const CAPACITY: u32 = 20;

#[tokio::test(flavor = "multi_thread")]
async fn load_spills_over_and_drain_is_not_aborted_at_300_ms_and_1_percent_loss()
-> anyhow::Result<()> {
    let Some(links) = real_links() else {
        return Ok(());
    };
    let wan = "east-west=2ms".parse()?;
    let spec = LabSpec {
        envoy: true,
        samples: false,
        wan,
        links,
        ..LabSpec::default()
    };
    let lab = start_lab(&EAST_WEST, spec).await?;
    let mut clients = Vec::new();
    for proxy in Proxy::ALL {
        let service = format!("via-{proxy}");
        Deployment::new(&lab, "east", &service)?
            .with_capacity(CAPACITY)
            .add_pod()
            .await?;

        Deployment::new(&lab, "west", &service)?
            .with_capacity(5 * CAPACITY)
            .add_pod()
            .await?;
        clients.push(proxy.client(&lab, "east", &service).await?);
    }
    for ends in [EAST_WEST, ["east", "servers"]] {
        set_quality(&lab, ends, "300ms,1%")?;
    }

    // At 150 %, east keeps 85 % of its capacity, so 43 % of the requests leave.
    let loads = clients
        .iter()
        .map(|client| client.start_load(CAPACITY * 3 / 2));
    let loads = loads.collect::<Result<Vec<_>, _>>()?;
    try_join_all(loads.iter().map(|load| wait_share(load, "west", 25..=60))).await?;

    // The command also waits for an abort after the last step, and fails if there is one.
    isthmus_json(
        &lab,
        &[
            "drain",
            "east",
            "--over",
            "3s",
            "--abort-on-errors",
            "1%",
            "--connection-errors-only",
        ],
    )
    .await?;
    try_join_all(loads.iter().map(|load| wait_share(load, "west", 100..=100))).await?;
    let listed = isthmus_json(&lab, &["drains"]).await?;
    ensure!(listed["drains"][0]["cluster"] == "east", "{listed}");
    drop(loads);
    stop_lab(&lab).await
}
