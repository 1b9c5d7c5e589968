//! Safe evacuation with `isthmus drain`: its guard, scopes and expiry, and the way out without a
//! quorum.

mod options;

use anyhow::ensure;
use multi_cluster_e2e_lab::client::proxy::{Proxy, ServiceClient};
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::samples::ExportTo;
use multi_cluster_e2e_scenarios::failover::unanswered;
use multi_cluster_e2e_scenarios::shares::wait_pods;
use multi_cluster_e2e_scenarios::{isthmus_json, retry, run_isthmus, start_empty_lab, stop_lab};
use serde_json::{Value, json};

/// One ready endpoint of two is enough, so that a zone drain moves no request to `south`.
const WEST_FIRST: &str = "clusters: [west, south], threshold: 50";
const WEST_PODS: [&str; 2] = ["west-shop-1", "west-shop-2"];
const SOUTH_PODS: [&str; 1] = ["south-shop-1"];

/// A client for each proxy of a cluster.
async fn clients(lab: &Lab, from: &str, service: &str) -> anyhow::Result<[ServiceClient; 2]> {
    Ok([
        Proxy::Gateway.client(lab, from, service).await?,
        Proxy::Envoy.client(lab, from, service).await?,
    ])
}

/// Runs a command line of `isthmus`, which must succeed.
async fn isthmus(lab: &Lab, line: &str) -> anyhow::Result<Value> {
    isthmus_json(lab, &Vec::from_iter(line.split(' '))).await
}

/// Waits until no drain is listed.
async fn wait_no_drains(lab: &Lab) -> anyhow::Result<()> {
    let check = async || {
        let listed = isthmus(lab, "drains").await?;
        ensure!(listed["drains"] == json!([]), "{listed}");
        Ok(())
    };
    retry("all drains to end", check).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_is_guarded_covers_a_service_or_zone_and_expires() -> anyhow::Result<()> {
    let lab = start_empty_lab(&["east", "west", "south"]).await?;
    let mut west = Deployment::new(&lab, "west", "shop")?;
    west.add_pod_in("west-a").await?;
    west.add_pod_in("west-b").await?;
    let mut south = Deployment::new(&lab, "south", "shop")?;
    south.add_pod().await?;
    for cluster in ["west", "south"] {
        Deployment::new(&lab, cluster, "cart")?.add_pod().await?;
    }
    for service in ["shop", "cart"] {
        lab.save_failover_policy("east", service, WEST_FIRST)?;
    }
    lab.save_failover_policy("west", "shop", "threshold: 50")?;
    let shop = clients(&lab, "east", "shop").await?;
    let cart = clients(&lab, "east", "cart").await?;
    wait_pods(&shop, &WEST_PODS).await?;

    guard_rejects_outages(&lab, &mut south).await?;

    let loads = shop
        .iter()
        .map(|client| client.start_load(10))
        .collect::<Result<Vec<_>, _>>()?;
    isthmus(&lab, "drain west --service demo/shop --over 1s").await?;
    wait_pods(&shop, &SOUTH_PODS).await?;
    wait_pods(&cart, &["west-cart-1"]).await?;
    isthmus(&lab, "undrain west --service demo/shop --over 1s").await?;
    wait_pods(&shop, &WEST_PODS).await?;

    isthmus(&lab, "drain west --zone west-b --over 1s").await?;
    wait_pods(&shop, &["west-shop-1"]).await?;
    wait_pods(&clients(&lab, "west", "shop").await?, &["west-shop-1"]).await?;
    isthmus(&lab, "undrain west --zone west-b --over 1s").await?;
    wait_pods(&shop, &WEST_PODS).await?;

    // The journals show that the traffic had left, also if this test is too slow to see the drain.
    let before = Vec::from_iter(loads.iter().map(|load| load.len()));
    isthmus(&lab, "drain west --over 1s --for 6s --detach").await?;
    wait_no_drains(&lab).await?;
    wait_pods(&shop, &WEST_PODS).await?;
    for (load, before) in loads.into_iter().zip(before) {
        let records = load.stop().await;
        let has_left = records[before..]
            .iter()
            .any(|record| record.answered_by.as_deref() == Some("south"));
        ensure!(has_left, "no request left west before the drain expired");

        ensure!(
            unanswered(&records).is_empty(),
            "{:?}",
            unanswered(&records)
        );
    }

    failover_policy_evacuates_without_a_quorum(&lab, &shop).await?;
    stop_lab(&lab).await
}

/// `south` exports the service too, but the clients in `east` may not use it.
async fn guard_rejects_outages(lab: &Lab, south: &mut Deployment<'_>) -> anyhow::Result<()> {
    wait_preview(lab, &json!([])).await?;
    lab.save_failover_policy(
        "east",
        "shop",
        &format!("{WEST_FIRST}, allowedRegions: [lab-west]"),
    )?;
    expect_rejection(lab).await?;
    lab.save_failover_policy("east", "shop", WEST_FIRST)?;
    wait_preview(lab, &json!([])).await?;

    south.manifest.export_to = ExportTo::Cluster("west".parse()?);
    south.save()?;
    expect_rejection(lab).await?;
    south.manifest.export_to = ExportTo::AllClusters;
    south.save()?;
    wait_preview(lab, &json!([])).await
}

/// Waits until the preview of a drain of `west` lists these clients without a target.
async fn wait_preview(lab: &Lab, stranded: &Value) -> anyhow::Result<()> {
    let check = async || {
        let output = run_isthmus(lab, &["-o", "json", "drain", "west", "--dry-run"]).await?;
        let preview: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let is_accepted = *stranded == json!([]);
        ensure!(
            preview["stranded"] == *stranded && preview["accepted"] == is_accepted,
            "{output}"
        );
        ensure!(output.code == Some((!is_accepted).into()), "{output}");
        Ok(())
    };

    retry(&format!("the preview to list {stranded}"), check).await
}

async fn expect_rejection(lab: &Lab) -> anyhow::Result<()> {
    wait_preview(lab, &json!([{"service": "demo/shop", "from": "east"}])).await?;
    for scope in [&[][..], &["--service", "demo/shop"]] {
        let output =
            run_isthmus(lab, &[&["drain", "west", "--over", "1s"], scope].concat()).await?;
        let names_client = output.stderr.contains("demo/shop") && output.stderr.contains("east");
        ensure!(output.code == Some(1) && names_client, "{output}");
    }

    ensure!(isthmus(lab, "drains").await?["drains"] == json!([]));
    Ok(())
}

async fn failover_policy_evacuates_without_a_quorum(
    lab: &Lab,
    shop: &[ServiceClient],
) -> anyhow::Result<()> {
    lab.stop("server-1", true).await?;
    lab.save_failover_policy("east", "shop", "clusters: [south, west]")?;
    wait_pods(shop, &SOUTH_PODS).await?;
    // Only a weight moves clients away from their own cluster. One request in a thousand stays.
    lab.save_failover_policy("west", "shop", "weights: {south: 1000, west: 1}")?;
    wait_pods(&clients(lab, "west", "shop").await?, &SOUTH_PODS).await
}
