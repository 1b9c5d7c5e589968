//! A service with one active cluster.

use multi_cluster_e2e_scenarios::{TIMEOUT, stop_lab};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::*;

const HOST: &str = "whoami.demo.svc.clusterset.local";

fn set_term(lab: &Lab, cluster: &str, term: &str) -> anyhow::Result<()> {
    annotate(
        lab,
        cluster,
        "whoami",
        &[("failover", "Manual"), ("term", term)],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_higher_term_moves_the_traffic() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    set_term(&lab, "east", "1")?;
    set_term(&lab, "west", "0")?;
    for client in ["south", "west"] {
        wait_served(&lab, client, "whoami", "east").await?;
    }

    // No client reaches the standby, not even its own.
    lab.stop("east-gateway", true).await?;
    retry("south to notice the loss", async || {
        let explained = run_isthmus(&lab, &["explain", "demo/whoami", "--from=south"]).await?;
        ensure!(
            explained.code == Some(1) && explained.stdout.contains("standby"),
            "{explained}"
        );
        Ok(())
    })
    .await?;
    for client in ["south", "west"] {
        let response = lab.curl(client, &format!("http://{HOST}:8080/")).await;
        assert!(response.and_then(|it| it.backend()).is_err());
    }
    lab.start("east-gateway").await?;
    wait_served(&lab, "south", "whoami", "east").await?;

    let vip = lab.dig("south", HOST, "A").await?.addresses()[0];
    let mut old = TcpStream::connect((vip, 8080)).await?;
    old.write_all(b"GET / HTTP/1.1\r\nhost: whoami\r\n\r\n")
        .await?;
    old.read_u8().await?;

    // A promotion needs no server, and closes the connections to the cluster that was active.
    lab.stop("server-1", true).await?;
    set_term(&lab, "west", "2")?;
    for client in ["south", "east"] {
        wait_served(&lab, client, "whoami", "west").await?;
    }
    let _closed = timeout(TIMEOUT, old.read_to_end(&mut Vec::new())).await?;

    stop_lab(&lab).await
}
