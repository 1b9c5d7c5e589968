//! Agents and gateways restart while all servers are down, and serve the last known state.

use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, start_small_lab};

/// Waits until an agent has saved a complete view. It saves at most once a second.
async fn wait_view_saved(lab: &Lab, cluster: &str) -> anyhow::Result<()> {
    let file = lab.layout().cluster(cluster).join("data/view.lkg");
    let has = |bytes: &[u8], name: &str| {
        bytes
            .windows(name.len())
            .any(|window| window == name.as_bytes())
    };

    let check = || async {
        let bytes = std::fs::read(&file).unwrap_or_default();
        let missing: Vec<&str> = ["echo", "whoami", "east.lab", "west.lab"]
            .into_iter()
            .filter(|name| !has(&bytes, name))
            .collect();

        Ok(if missing.is_empty() {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("no {missing:?} in {}", file.display()))
        })
    };

    wait_until(
        &format!("the agent of {cluster} to save its view"),
        TIMEOUT,
        check,
    )
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_and_gateways_restart_and_serve_without_servers() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    let vip = lab
        .dig("east", "echo.demo.svc.clusterset.local", "A")
        .await?
        .addresses();

    for cluster in &lab.topology().clusters {
        wait_view_saved(&lab, cluster.id.as_str()).await?;
    }
    lab.stop("server-1", true).await?;
    for cluster in lab.topology().clusters.clone() {
        for name in [cluster.agent_name(), cluster.gateway_name()] {
            lab.stop(&name, true).await?;
        }
    }
    // In east the agent starts first, in west the gateway: neither depends on the other.
    let [east, west] = ["east", "west"].map(|name| lab.cluster(name));
    let east = east?;
    let west = west?;
    for name in [
        east.agent_name(),
        east.gateway_name(),
        west.gateway_name(),
        west.agent_name(),
    ] {
        lab.start(&name).await?;
    }
    for cluster in [east, west] {
        lab.wait_ready(&cluster.agent_name(), cluster.agent_http)
            .await?;
        lab.wait_ready(&cluster.gateway_name(), cluster.gateway_http)
            .await?;
    }
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    // On a busy machine, a request may leave the cluster because the local endpoint responds too
    // late.
    let answered_locally = || async {
        let cluster = answering_cluster(&lab, "east", "whoami").await?;
        Ok(if cluster == "east" {
            Condition::Met(())
        } else {
            Condition::NotMet(cluster)
        })
    };
    wait_until(
        "whoami to respond in its own cluster",
        TIMEOUT,
        answered_locally,
    )
    .await?;
    assert_eq!(
        lab.dig("east", "echo.demo.svc.clusterset.local", "A")
            .await?
            .addresses(),
        vip,
        "a VIP moved"
    );
    let hidden = lab
        .dig("east", "private.demo.svc.clusterset.local", "A")
        .await?;
    assert!(hidden.is_nxdomain(), "{}", hidden.brief());
    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_restarts_and_serves_without_its_agent() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let west = lab.cluster("west")?;
    lab.stop(&west.agent_name(), true).await?;
    lab.stop(&west.gateway_name(), true).await?;
    lab.start(&west.gateway_name()).await?;
    lab.wait_ready(&west.gateway_name(), west.gateway_http)
        .await?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");

    lab.down().await
}
