//! The CA of a cluster is replaced without a rotation: its open connections are closed, and new
//! ones use the new CA.

use std::time::Instant;

use anyhow::Context;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, start_small_lab};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Number of open connections from other clusters at a gateway.
async fn open_connections(lab: &Lab, cluster: &str) -> anyhow::Result<u64> {
    let status = lab
        .observer()
        .status(lab.cluster(cluster)?.gateway_http)
        .await?;
    status["connections"]["ingress"]
        .as_u64()
        .with_context(|| format!("no count in {status}"))
}

async fn wait_connections(lab: &Lab, expected: u64) -> anyhow::Result<()> {
    let check = || async {
        let count = open_connections(lab, "west").await?;
        Ok(if count == expected {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{count} connections"))
        })
    };

    wait_until(
        &format!("{expected} connections at the gateway of west"),
        TIMEOUT,
        check,
    )
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_close_when_the_ca_of_their_client_is_replaced() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    wait_connections(&lab, 0).await?;
    let vips = lab
        .dig("east", "echo.demo.svc.clusterset.local", "A")
        .await?
        .addresses();
    let mut connection = TcpStream::connect((vips[0], 8080)).await?;
    // An incomplete request keeps the connection open.
    connection
        .write_all(b"GET / HTTP/1.1\r\nhost: echo\r\n")
        .await?;
    wait_connections(&lab, 1).await?;

    let east = lab.cluster("east")?;
    lab.stop(&east.agent_name(), true).await?;
    for file in ["ca.pem", "ca.key"] {
        std::fs::remove_file(lab.layout().cluster("east").join("data").join(file))?;
    }
    let start = Instant::now();
    lab.start(&east.agent_name()).await?;
    let mut byte = [0];
    let closed = tokio::time::timeout(TIMEOUT, connection.read(&mut byte)).await;
    let closed = closed.context("the connection stays open")?;
    assert!(
        matches!(closed, Ok(0) | Err(_)),
        "a response to an incomplete request"
    );
    println!(
        "the connection was closed {} ms after the agent started with a new CA",
        start.elapsed().as_millis()
    );
    wait_connections(&lab, 0).await?;
    lab.wait_ready(&east.agent_name(), east.agent_http).await?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    lab.down().await
}
