//! A service with one active cluster.

use anyhow::Context;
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

/// Sets the term that `promote` would set on Kubernetes.
async fn promote(lab: &Lab, cluster: &str) -> anyhow::Result<()> {
    let output = run_isthmus(
        lab,
        &["promote", "demo/whoami", cluster, &agents(lab, &[cluster])?],
    )
    .await?;
    let term = output
        .stderr
        .split_whitespace()
        .find_map(|word| word.strip_prefix("isthmus.dev/term="));
    set_term(lab, cluster, term.with_context(|| output.to_string())?)
}

/// East is active.
async fn start_database() -> anyhow::Result<Arc<Lab>> {
    let lab = start(LabSpec::default()).await?;
    set_term(&lab, "east", "1")?;
    wait_problem(&lab, "conflicting_exports").await?;

    set_term(&lab, "west", "0")?;
    for client in ["east", "south", "west"] {
        wait_served(&lab, client, "whoami", "east").await?;
    }
    Ok(lab)
}

/// Waits until west serves `client`, and fails if east serves it meanwhile.
async fn wait_for_west_only(lab: &Lab, client: &str) -> anyhow::Result<()> {
    let first = retry("an answer", async || {
        answering_cluster(lab, client, "whoami").await
    })
    .await?;
    ensure!(first == "west", "{first} has served {client}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_refuses_a_client_that_has_missed_the_promotion() -> anyhow::Result<()> {
    let lab = start_database().await?;
    let vip = lab.dig("south", HOST, "A").await?.addresses()[0];

    lab.stop("south-agent", true).await?;
    promote(&lab, "west").await?;
    wait_served(&lab, "east", "whoami", "west").await?;

    let request = async {
        let mut stream = TcpStream::connect((vip, 8080)).await?;
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: whoami\r\n\r\n")
            .await?;
        stream.read_u8().await
    };
    assert!(timeout(TIMEOUT, request).await?.is_err());

    let repeated = succeed(
        &lab,
        &[
            "promote",
            "demo/whoami",
            "west",
            &agents(&lab, &["east", "west"])?,
        ],
    )
    .await?;
    assert!(
        repeated.stdout.contains("Not confirmed by: south."),
        "{repeated}"
    );

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_of_a_client_leaves_an_old_primary_that_has_missed_the_promotion()
-> anyhow::Result<()> {
    let lab = start_database().await?;
    let vip = lab.dig("south", HOST, "A").await?.addresses()[0];
    let mut old = TcpStream::connect((vip, 8080)).await?;
    old.write_all(b"GET / HTTP/1.1\r\nhost: whoami\r\n\r\n")
        .await?;
    old.read_u8().await?;

    lab.stop("east-agent", true).await?;
    promote(&lab, "west").await?;
    let _closed = timeout(TIMEOUT, old.read_to_end(&mut Vec::new())).await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_fails_until_each_gateway_has_applied_it() -> anyhow::Result<()> {
    let lab = start_database().await?;
    lab.pause("south-gateway").await?;
    promote(&lab, "west").await?;

    let agents = agents(&lab, &["east", "south", "west"])?;
    let repeat = ["promote", "demo/whoami", "west", &agents];
    retry("the failure", async || {
        let failed = run_isthmus(&lab, &[&repeat[..], &["--timeout=1s"]].concat()).await?;
        ensure!(
            failed.code == Some(1) && failed.stderr.contains("in south, these proxies"),
            "{failed}"
        );
        Ok(())
    })
    .await?;

    lab.resume("south-gateway").await?;
    let repeated = succeed(&lab, &repeat).await?;
    assert!(!repeated.stdout.contains("not checked"), "{repeated}");

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_without_servers_do_not_bring_the_old_primary_back() -> anyhow::Result<()> {
    let lab = start_database().await?;
    for process in ["server-1", "east-agent", "east-gateway"] {
        lab.stop(process, false).await?;
    }
    promote(&lab, "west").await?;
    wait_served(&lab, "south", "whoami", "west").await?;

    lab.start("east-agent").await?;
    lab.start("east-gateway").await?;
    wait_for_west_only(&lab, "east").await?;

    // Only its disk can tell south about the promotion now.
    for process in ["east-agent", "west-agent", "south-agent"] {
        lab.stop(process, false).await?;
    }
    lab.start("south-agent").await?;
    wait_for_west_only(&lab, "south").await?;
    wait_served(&lab, "south", "whoami", "west").await?;

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicts_are_reported_and_move_no_traffic() -> anyhow::Result<()> {
    let lab = start_database().await?;

    set_term(&lab, "west", "1")?;
    wait_problem(&lab, "term_conflict").await?;
    wait_served(&lab, "west", "whoami", "east").await?;

    succeed(
        &lab,
        &[
            "drain",
            "west",
            "--service=demo/whoami",
            "--over=1s",
            "--fence",
        ],
    )
    .await?;
    let refused = run_isthmus(&lab, &["promote", "demo/whoami", "west"]).await?;
    assert!(
        refused.code == Some(1) && refused.stderr.contains("is fenced"),
        "{refused}"
    );

    annotate(
        &lab,
        "east",
        "whoami",
        &[("failover", "Manual"), ("scope", "south")],
    )?;
    wait_problem(&lab, "active_not_exported").await?;
    wait_served(&lab, "south", "whoami", "east").await?;

    stop_lab(&lab).await
}
