//! A cluster is disconnected only from the servers, or only from its clients. It receives requests
//! if clients can reach it.

use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::{
    Proxy, set_link, start_clients, start_two_exporters, unanswered, wait_all_answered_by,
    wait_answered_by,
};
use multi_cluster_e2e_scenarios::{TIMEOUT, run_isthmus};

/// Waits until the servers report `west` as alive, or as not alive.
async fn wait_alive(lab: &Lab, alive: bool) -> anyhow::Result<()> {
    let check = || async {
        let output = run_isthmus(lab, &["clusters", "-o", "json"]).await?;
        let status: serde_json::Value = serde_json::from_str(&output.stdout)?;
        let clusters = status["clusters"].as_array().into_iter().flatten();
        let met = clusters
            .filter(|cluster| cluster["id"] == "west")
            .any(|west| west["alive"] == alive);

        Ok(if met {
            Condition::Met(())
        } else {
            Condition::NotMet(status.to_string())
        })
    };

    wait_until(
        &format!("the servers to report west with alive = {alive}"),
        TIMEOUT,
        check,
    )
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_disconnected_from_the_servers_keeps_its_traffic() -> anyhow::Result<()> {
    let lab = start_two_exporters(false).await?;
    set_link(&lab, ["west", "servers"], LinkStatus::Down)?;
    wait_alive(&lab, false).await?;

    // East can reach west, so west keeps its share of the traffic.
    wait_answered_by(&lab, "west").await?;
    wait_answered_by(&lab, "south").await?;

    let url = "http://whoami.demo.svc.clusterset.local:8080/";
    assert_eq!(
        lab.curl("west", url).await?.backend()?.cluster,
        "west",
        "clients in west left their own cluster"
    );

    set_link(&lab, ["west", "servers"], LinkStatus::Up)?;
    wait_alive(&lab, true).await?;
    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_reachable_only_by_the_servers_gets_no_requests() -> anyhow::Result<()> {
    let lab = start_two_exporters(false).await?;
    let journal = start_clients(&lab, Proxy::Gateway, 5).await?;
    set_link(&lab, ["east", "west"], LinkStatus::Down)?;
    wait_all_answered_by(&journal, "south").await?;
    wait_alive(&lab, true).await?;
    set_link(&lab, ["east", "west"], LinkStatus::Up)?;
    wait_answered_by(&lab, "west").await?;

    let records = journal.stop().await;
    assert!(
        unanswered(&records).is_empty(),
        "{:?}",
        unanswered(&records)
    );

    lab.down().await
}
