//! Connections, leases and the leader last on quiet and lossy links. `make wan` runs the long
//! forms.

use std::time::Duration;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;

use super::balancer::start_balanced_lab;
use super::service::{Client, Service};
use super::{
    EAST_WEST, THREE_CLUSTERS, commit, hold, retry, seconds, set_quality, start_lab, stop_lab,
};

/// Clients of west that wait for a response. The first one uses plain TCP, as a control.
async fn waiting_clients(service: &Service) -> anyhow::Result<Vec<Client>> {
    let mut clients = Vec::new();
    for address in [service.direct].into_iter().chain([service.vip; 4]) {
        let mut client = Client::reach(address, "west").await?;
        client.start_waiting().await?;
        clients.push(client);
    }
    Ok(clients)
}

/// Checks that the connections stay open for `time` without traffic, and work afterwards.
async fn keep_open(mut clients: Vec<Client>, time: Duration) -> anyhow::Result<()> {
    let check = |(index, client): (usize, &Client)| {
        client
            .expect_open()
            .with_context(|| format!("client {index}"))
    };

    hold(time, async || {
        clients.iter().enumerate().try_for_each(check)
    })
    .await?;
    futures::future::try_join_all(clients.iter_mut().map(Client::ask))
        .await
        .map(drop)
}

/// The value of a metric on each server.
async fn server_metric(lab: &Lab, name: &str) -> anyhow::Result<Vec<f64>> {
    let mut values = Vec::new();
    for server in &lab.topology().servers {
        values.push(
            retry(name, async || {
                lab.observer().metric(server.http, name, "").await
            })
            .await?,
        );
    }

    Ok(values)
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_connection_survives_the_idle_timeout_of_a_balancer() -> anyhow::Result<()> {
    let idle_timeout = seconds(5, 60);
    let Some((lab, _)) = start_balanced_lab("east-west=80ms", idle_timeout).await? else {
        return Ok(());
    };
    let service = Service::export(&lab).await?;
    let client = Client::reach(service.vip, "west").await?;
    keep_open(vec![client], idle_timeout + seconds(2, 70)).await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn packet_loss_resets_no_waiting_client() -> anyhow::Result<()> {
    let Some(lab) = start_lab(1, &THREE_CLUSTERS, "east-west=80ms").await? else {
        return Ok(());
    };
    let service = Service::export(&lab).await?;
    set_quality(&lab, EAST_WEST, "80ms,1%")?;
    keep_open(waiting_clients(&service).await?, seconds(1, 600)).await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_clusters_and_leader_last_at_400_ms_and_3_percent_loss() -> anyhow::Result<()> {
    let Some(lab) = start_lab(3, &THREE_CLUSTERS, "east-west=0ms").await? else {
        return Ok(());
    };

    let service = Service::export(&lab).await?;
    let waiting = waiting_clients(&service).await?;
    let mut active = Client::reach(service.vip, "west").await?;

    for link in lab.wan()?.links() {
        set_quality(
            &lab,
            link.between.each_ref().map(String::as_str),
            "400ms,3%",
        )?;
    }

    // The sudden distance may cause one election.
    retry("the servers to commit", async || commit(&lab).await).await?;

    let term = server_metric(&lab, "isthmus_raft_term")
        .await?
        .into_iter()
        .fold(0.0, f64::max);

    let is_stable = async || {
        let terms = server_metric(&lab, "isthmus_raft_term").await?;
        ensure!(
            terms.iter().all(|now| *now <= term),
            "an election ended term {term}: {terms:?}"
        );

        let alive = server_metric(&lab, "isthmus_clusters_alive").await?;
        ensure!(
            alive == [3.0; 3],
            "a cluster is down; the servers count {alive:?} live ones"
        );
        Ok(())
    };

    let connect = async || Client::connect(service.vip).await?.ask().await.map(drop);
    let time = seconds(3, 600);

    tokio::try_join!(
        keep_open(waiting, time),
        hold(time, async || active
            .expect_answer("west")
            .await
            .context("the active connection failed")),
        hold(time, async || connect()
            .await
            .context("a new connection failed")),
        hold(time, async || commit(&lab).await),
        hold(time, is_stable),
    )?;

    stop_lab(&lab).await
}
