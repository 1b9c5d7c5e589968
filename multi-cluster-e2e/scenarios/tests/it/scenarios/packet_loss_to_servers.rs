//! A cluster keeps its traffic while its link to the servers has a delay of 300 ms and loses 30 %
//! of the packets.

use multi_cluster_e2e_lab::wan::{LinkChange, QualityChange};
use multi_cluster_e2e_scenarios::failover::start_two_exporters;

/// Requests per sample. West responds to some of them, except once in 2^60 samples.
const REQUESTS: usize = 60;

#[tokio::test(flavor = "multi_thread")]
async fn packet_loss_to_the_servers_moves_no_traffic() -> anyhow::Result<()> {
    let lab = start_two_exporters(false).await?;
    let quality = QualityChange {
        delay: Some(std::time::Duration::from_millis(300)),
        loss: Some("30%".parse()?),
        ..QualityChange::default()
    };

    lab.wan()?
        .change(["west", "servers"], &LinkChange::Quality(quality))?;
    let operator = lab.operator()?;

    // Without renewals, the lease of west would expire in this time.
    let start = operator.status().await?.leader_unix_millis;
    while operator.status().await?.leader_unix_millis < start + 15_000 {
        let mut west = 0;
        for _ in 0..REQUESTS {
            let response = lab
                .curl("east", "http://echo.demo.svc.clusterset.local:8080/")
                .await?;
            west += usize::from(response.backend()?.cluster == "west");
        }
        assert!(west > 0, "west responded to none of {REQUESTS} requests");
    }

    lab.down().await
}
