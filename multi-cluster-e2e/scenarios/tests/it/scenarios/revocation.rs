//! An operator revokes an identity or removes a cluster: its connections are closed, and new ones
//! are refused.

use std::time::{Duration, Instant};

use federation_api::federation::{RemoveClusterRequest, RevokeRequest};
use multi_cluster_e2e_lab::client::load::{Load, LoadSpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, run_isthmus, start_small_lab};

const HOST: &str = "echo.demo.svc.clusterset.local";
/// Number of open connections.
const CONNECTIONS: u32 = 50;
/// Number of times that the identity is revoked.
const ROUNDS: usize = 10;

/// Opens persistent connections from `east` to `west`.
async fn open_connections(lab: &Lab) -> anyhow::Result<Load> {
    assert_eq!(answering_cluster(lab, "east", "echo").await?, "west");

    let vips = lab.dig("east", HOST, "A").await?.addresses();
    let dial = (vips[0], 8080).into();
    Load::start(LoadSpec {
        dial,
        host: HOST.to_owned(),
        connections: CONNECTIONS,
        rate: 100,
    })
    .await
}

/// Waits until all connections are closed, and returns the time since `start`.
async fn wait_closed(load: &Load, start: Instant) -> anyhow::Result<Duration> {
    let check = || async {
        let result = load.result();
        Ok(match result.last_drop {
            Some(last) if result.dropped >= u64::from(CONNECTIONS) => Condition::Met(last),
            _ => Condition::NotMet(format!("{} closed", result.dropped)),
        })
    };

    Ok(wait_until("all connections to be closed", TIMEOUT, check)
        .await?
        .0
        - start)
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_identity_is_refused_until_the_revocation_is_lifted() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let mut durations_ms = Vec::new();
    let operator = lab.operator()?;
    let identity = "spiffe://east.lab/isthmus/gateway".to_owned();
    let revoke = RevokeRequest {
        identity,
        ..RevokeRequest::default()
    };

    for _ in 0..ROUNDS {
        let load = open_connections(&lab).await?;
        operator.revoke(&revoke).await?;
        durations_ms.push(wait_closed(&load, Instant::now()).await?.as_millis());
        load.stop().await;
        assert!(
            lab.curl("east", &format!("http://{HOST}:8080/"))
                .await
                .is_err()
        );

        operator
            .revoke(&RevokeRequest {
                lift: true,
                ..revoke.clone()
            })
            .await?;
    }

    println!("{CONNECTIONS} connections were closed after these times in ms: {durations_ms:?}");
    let gateway = lab.cluster("west")?.gateway_http;
    assert!(
        lab.observer()
            .metric(gateway, "isthmus_gateway_refused_total", "revoked")
            .await?
            > 0.0
    );
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");

    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_cluster_is_refused_until_it_joins_again() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let load = open_connections(&lab).await?;
    let operator = lab.operator()?;
    operator
        .remove_cluster(&RemoveClusterRequest {
            cluster: "east".to_owned(),
        })
        .await?;
    let duration = wait_closed(&load, Instant::now()).await?;
    println!(
        "{CONNECTIONS} connections were closed after {} ms",
        duration.as_millis()
    );
    load.stop().await;
    assert!(
        lab.curl("east", &format!("http://{HOST}:8080/"))
            .await
            .is_err()
    );

    // The agent reports that its certificate is revoked, and joins again with a new token.
    let east = lab.cluster("east")?;
    let reported = || async {
        let status = lab.observer().status(east.agent_http).await?;
        let problem = status["upstream"]["problem"]
            .as_str()
            .unwrap_or_default()
            .to_owned();

        Ok(if problem.contains("is revoked") {
            Condition::Met(())
        } else {
            Condition::NotMet(problem)
        })
    };
    wait_until("the agent of east to report the removal", TIMEOUT, reported).await?;
    let token = run_isthmus(&lab, &["token", "create", "--cluster", "east"]).await?;
    assert_eq!(token.code, Some(0), "{token}");
    let directory = lab.layout().cluster("east");
    std::fs::write(directory.join("join-token"), token.stdout.trim())?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    lab.down().await
}
