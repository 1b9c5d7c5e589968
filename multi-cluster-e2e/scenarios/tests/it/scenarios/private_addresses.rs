//! `east` is in the network of `west`, and uses its private address. `south` uses the public one.
//!
//! The public address of a gateway is behind the lab's links. The private one is its listener,
//! which no cut affects.

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::{Proxy, set_link};
use multi_cluster_e2e_scenarios::paths::proxies;
use multi_cluster_e2e_scenarios::{retry, start_lab, stop_lab};

const URL: &str = "http://echo.demo.svc.clusterset.local:8080/";

/// Restarts the agent of a cluster with these top-level settings.
async fn reconfigure(lab: &Lab, cluster: &str, settings: toml::Table) -> anyhow::Result<()> {
    let file = lab.layout().cluster(cluster).join("agent.toml");
    let cluster = lab.cluster(cluster)?;
    let mut config: toml::Table = std::fs::read_to_string(&file)?.parse()?;
    config.extend(settings);
    std::fs::write(file, config.to_string())?;
    lab.stop(&cluster.agent_name(), false).await?;
    lab.start(&cluster.agent_name()).await?;

    lab.wait_ready(&cluster.agent_name(), cluster.agent_http)
        .await
        .map(drop)
}

/// Checks that several requests to `west` through each proxy all succeed, or all fail.
async fn expect_reachable(lab: &Lab, from: &str, expected: bool) -> anyhow::Result<()> {
    for proxy in proxies().repeat(5) {
        let response = match proxy {
            Proxy::Gateway => lab.curl(from, URL).await,
            Proxy::Envoy => get_through_envoy(lab.cluster(from)?, URL).await,
        };
        let backend = response.and_then(|response| response.backend());
        ensure!(
            backend.is_ok() == expected,
            "the {proxy:?} of {from} got {backend:?}"
        );
    }

    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_clusters_of_the_same_network_use_private_addresses() -> anyhow::Result<()> {
    let spec = LabSpec {
        envoy: Binaries::envoy().is_ok(),
        wan: "east-west=0ms".parse()?,
        ..LabSpec::default()
    };
    let lab = start_lab(&["east", "west", "south"], spec).await?;
    let private = lab.cluster("west")?.gateway;
    reconfigure(
        &lab,
        "west",
        format!("connectivity.private_gateways = ['{private}']").parse()?,
    )
    .await?;
    reconfigure(&lab, "east", "network = 'west'".parse()?).await?;

    set_link(&lab, ["east", "west"], LinkStatus::Reset)?;
    for from in ["east", "south"] {
        retry(&format!("{from} to reach west"), async || {
            expect_reachable(&lab, from, true).await
        })
        .await?;
    }
    set_link(&lab, ["south", "west"], LinkStatus::Reset)?;
    expect_reachable(&lab, "south", false).await?;
    expect_reachable(&lab, "east", true).await?;

    lab.stop("west-gateway", true).await?;
    expect_reachable(&lab, "east", false)
        .await
        .context("east bypasses the gateway of west")?;
    stop_lab(&lab).await
}
