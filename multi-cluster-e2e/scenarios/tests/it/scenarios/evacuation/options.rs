//! `--abort-on-errors` and `--close-after`.

use anyhow::ensure;
use multi_cluster_e2e_lab::client::load::{Load, LoadSpec};
use multi_cluster_e2e_lab::client::proxy::{Proxy, ServiceClient};
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_scenarios::shares::{wait_pods, wait_share};
use multi_cluster_e2e_scenarios::{retry, run_isthmus, start_empty_lab, stop_lab};

use super::{isthmus, wait_no_drains};

const CONNECTIONS: u32 = 5;

#[tokio::test(flavor = "multi_thread")]
async fn drain_aborts_on_errors_and_closes_remaining_connections() -> anyhow::Result<()> {
    let lab = start_empty_lab(&["east", "west"]).await?;
    errors_abort_the_drain(&lab).await?;
    remaining_connections_are_reported_and_closed(&lab).await?;
    stop_lab(&lab).await
}

/// The pod in `west` is ready, but half of its responses are errors. Only an Envoy sees them.
async fn errors_abort_the_drain(lab: &Lab) -> anyhow::Result<()> {
    Deployment::new(lab, "east", "shop")?.add_pod().await?;
    Deployment::new(lab, "west", "shop")?
        .with_failures(50)
        .add_pod()
        .await?;
    let load = Proxy::Envoy
        .client(lab, "east", "shop")
        .await?
        .start_load(40)?;
    wait_share(&load, "east", 100..=100).await?;

    let drain = run_isthmus(
        lab,
        &["drain", "east", "--over", "10s", "--abort-on-errors", "1%"],
    )
    .await?;
    let names_cause = drain.stderr.contains("aborted") && drain.stderr.contains("demo/shop");
    ensure!(drain.code == Some(1) && names_cause, "{drain}");
    wait_no_drains(lab).await?;
    wait_share(&load, "east", 100..=100).await?;
    ensure!(
        load.stop().await.iter().any(|record| record.failures > 0),
        "the drain caused no error"
    );
    Ok(())
}

async fn remaining_connections_are_reported_and_closed(lab: &Lab) -> anyhow::Result<()> {
    // The connections go to `west`, because `east` gets its pod afterwards.
    Deployment::new(lab, "west", "cart")?.add_pod().await?;
    let client = Proxy::Gateway.client(lab, "east", "cart").await?;
    let ServiceClient { dial, host, .. } = client.clone();
    let load = Load::start(LoadSpec {
        dial,
        host,
        connections: CONNECTIONS,
        rate: 10,
    })
    .await?;
    Deployment::new(lab, "east", "cart")?.add_pod().await?;
    wait_pods(&[client], &["east-cart-1"]).await?;

    // This drain causes no error, so it completes.
    isthmus(
        lab,
        "drain west --service demo/cart --over 1s --abort-on-errors 1% --connection-errors-only",
    )
    .await?;
    let are_reported = async || {
        let listed = isthmus(lab, "drains").await?;
        ensure!(
            listed["drains"][0]["open_connections"] == CONNECTIONS,
            "{listed}"
        );
        Ok(())
    };
    retry("the remaining connections to be reported", are_reported).await?;
    ensure!(load.result().dropped == 0, "{:?}", load.result());

    let closed = isthmus(
        lab,
        "drain west --service demo/cart --over 1s --close-after 1s",
    )
    .await?;
    ensure!(closed["open_connections"] == 0, "{closed}");
    // A connection that closes during a request counts as a failed request, and may also count as
    // dropped.
    let are_closed = async || {
        let result = load.result();
        ensure!(
            result.dropped + result.failed >= CONNECTIONS.into(),
            "{result:?}"
        );
        Ok(())
    };
    retry("the clients to lose their connections", are_closed).await?;
    load.stop().await;
    Ok(())
}
