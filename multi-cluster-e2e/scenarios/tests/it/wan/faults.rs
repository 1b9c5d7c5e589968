//! Distance and lost SYNs are no failures. A dead session and a one-way cut are.

use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::wan::{LinkChange, LinkStatus};
use multi_cluster_e2e_scenarios::failover::set_link;

use super::service::{Client, Service};
use super::{EAST_WEST, THREE_CLUSTERS, commit, hold, retry, set_quality, start_lab, stop_lab};

#[tokio::test(flavor = "multi_thread")]
async fn distant_servers_commit() -> anyhow::Result<()> {
    let Some(lab) = start_lab(3, &["east"], "servers-servers=0ms").await? else {
        return Ok(());
    };

    set_quality(&lab, ["servers", "servers"], "300ms")?;
    retry("the servers to commit", async || commit(&lab).await).await?;
    for _ in 0..3 {
        commit(&lab).await?;
    }

    assert!(
        !lab.wan()?.connections(["servers", "servers"])?.is_empty(),
        "Raft bypasses the links"
    );

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_syns_close_no_waiting_connection() -> anyhow::Result<()> {
    let Some(lab) = start_lab(1, &THREE_CLUSTERS, "east-west=80ms").await? else {
        return Ok(());
    };

    let service = Service::export(&lab).await?;
    let mut client = Client::reach(service.vip, "west").await?;
    set_link(&lab, EAST_WEST, LinkStatus::DropSyn)?;
    client.start_waiting().await?;

    // A SYN and its first two retransmissions.
    hold(Duration::from_secs(5), async || client.expect_open()).await?;
    client.expect_answer("west").await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_session_resets_its_client_and_is_replaced() -> anyhow::Result<()> {
    let Some(lab) = start_lab(1, &THREE_CLUSTERS, "east-west=80ms").await? else {
        return Ok(());
    };

    let service = Service::export(&lab).await?;
    let mut client = Client::reach(service.vip, "west").await?;
    client.send_bulk().await?;

    let connections = lab.wan()?.connections(EAST_WEST)?;
    let session = connections
        .first()
        .context("the gateways have no session")?;
    lab.wan()?.kill_connection(EAST_WEST, session.from_port)?;
    client.expect_reset().await?;
    service.wait_all_answered_by("west").await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_fails_over_when_either_direction_is_cut() -> anyhow::Result<()> {
    let Some(lab) = start_lab(1, &THREE_CLUSTERS, "east-west=80ms").await? else {
        return Ok(());
    };

    let service = Service::export(&lab).await?;
    for direction in [["east", "west"], ["west", "east"]] {
        let mut client = Client::reach(service.vip, "west").await?;
        lab.wan()?.change(direction, &LinkChange::CutOneWay)?;
        tokio::try_join!(client.expect_reset(), service.wait_all_answered_by("south"))?;
        lab.wan()?.change(direction, &LinkChange::Heal)?;
    }

    stop_lab(&lab).await
}
