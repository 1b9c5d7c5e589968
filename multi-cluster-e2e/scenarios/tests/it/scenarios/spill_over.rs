//! Requests above the declared capacity of a cluster go to another cluster, for clients with and
//! without an Envoy.

use std::time::Duration;

use anyhow::ensure;
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_scenarios::shares::wait_share;
use multi_cluster_e2e_scenarios::{isthmus_json, retry, start_empty_lab, stop_lab};

/// Requests per second that one pod can take. It responds to more with 503.
const CAPACITY: u32 = 20;
const WORKERS: u32 = 2;
const SERVICE_TIME: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn excess_load_spills_over_follows_endpoints_and_needs_no_servers() -> anyhow::Result<()> {
    let lab = start_empty_lab(&["east", "west"]).await?;
    // Each proxy has its own service, so that neither hides a load that the other does not report.
    let mut clients = Vec::new();
    let mut local = Vec::new();
    for proxy in Proxy::ALL {
        let service = format!("via-{proxy}");
        let mut east = Deployment::new(&lab, "east", &service)?
            .with_workers(WORKERS, SERVICE_TIME)
            .with_capacity(CAPACITY);
        east.add_pod().await?;
        local.push(east);
        clients.push(proxy.client(&lab, "east", &service).await?);

        let west = Deployment::new(&lab, "west", &service)?.with_workers(5 * WORKERS, SERVICE_TIME);
        west.with_capacity(5 * CAPACITY).add_pod().await?;
    }
    let start_loads = |rate| {
        clients
            .iter()
            .map(|client| client.start_load(rate))
            .collect::<Result<Vec<_>, _>>()
    };

    for load in start_loads(CAPACITY / 2)? {
        let has_requests = async || {
            ensure!(load.len() >= 100, "{} requests", load.len());
            Ok(())
        };
        retry("requests at a low load", has_requests).await?;

        let records = load.stop().await;
        let other = records
            .iter()
            .find(|record| record.answered_by.as_deref() != Some("east"));
        ensure!(other.is_none(), "{other:?}");
    }

    // At 150 %, east keeps 85 % of its capacity, so 43 % of the requests leave.
    let loads = start_loads(CAPACITY * 3 / 2)?;
    futures::future::try_join_all(loads.iter().map(|load| wait_share(load, "west", 33..=53)))
        .await?;
    for proxy in Proxy::ALL {
        retry("the spill-over to be shown", async || {
            check_reports(&lab, &format!("via-{proxy}")).await
        })
        .await?;
    }

    // With a second pod, the same load is 75 % of the capacity.
    for east in &mut local {
        east.add_pod().await?;
    }
    futures::future::try_join_all(loads.iter().map(|load| wait_share(load, "west", 0..=0))).await?;

    // The load doubles after the server has stopped, so the agent decides alone.
    lab.stop("server-1", true).await?;
    let added = start_loads(CAPACITY * 3 / 2)?;
    futures::future::try_join_all(loads.iter().map(|load| wait_share(load, "west", 33..=53)))
        .await?;
    drop(added);
    futures::future::try_join_all(loads.iter().map(|load| wait_share(load, "west", 0..=0))).await?;
    stop_lab(&lab).await
}

/// Checks `isthmus explain`, and the metric for autoscalers, which includes the requests that
/// leave.
async fn check_reports(lab: &Lab, service: &str) -> anyhow::Result<()> {
    let offered = 26.0..=34.0;
    let explained = isthmus_json(
        lab,
        &["explain", &format!("demo/{service}"), "--from", "east"],
    )
    .await?;
    let order = &explained["ports"][0]["order"];
    let has_reason = |index: usize, text| {
        order[index]["why"]
            .as_str()
            .is_some_and(|why| why.contains(text))
    };
    ensure!(
        has_reason(0, "at capacity") && has_reason(1, "spill-over"),
        "{explained}"
    );
    ensure!(
        order[1]["share"]
            .as_u64()
            .is_some_and(|share| (330..=530).contains(&share)),
        "{explained}"
    );
    ensure!(
        explained["demand_per_second"]
            .as_f64()
            .is_some_and(|it| offered.contains(&it)),
        "{explained}"
    );

    let agent = lab.cluster("east")?.agent_http;
    let label = format!("service_name=\"{service}\"");
    let demand = lab
        .observer()
        .metric(agent, "isthmus_agent_service_demand", &label)
        .await?;
    ensure!(offered.contains(&demand), "the metric is {demand}");
    Ok(())
}
