//! A gateway or a workload is killed under load: requests move to another cluster immediately, and
//! only those in flight can fail.

use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_scenarios::failover::{
    CLIENTS, Proxy, start_clients, start_two_exporters, unanswered, wait_all_answered_by,
    wait_answered_by,
};

#[tokio::test(flavor = "multi_thread")]
async fn requests_avoid_killed_gateways_and_workloads() -> anyhow::Result<()> {
    let envoy = Binaries::envoy().is_ok();
    let lab = start_two_exporters(envoy).await?;

    let proxies = if envoy {
        &[Proxy::Gateway, Proxy::Envoy][..]
    } else {
        &[Proxy::Gateway]
    };

    for target in ["west-gateway", "west-echo-1"] {
        let mut retrying = Vec::new();
        let mut single = Vec::new();
        for proxy in proxies {
            retrying.push(start_clients(&lab, *proxy, 5).await?);
            single.push(start_clients(&lab, *proxy, 1).await?);
        }

        lab.stop(target, true).await?;
        for journal in retrying.iter().chain(&single) {
            wait_all_answered_by(journal, "south").await?;
        }

        for (proxy, journal) in proxies.iter().zip(retrying) {
            let records = journal.stop().await;
            assert!(
                unanswered(&records).is_empty(),
                "{target}, {proxy:?}: {:?}",
                unanswered(&records)
            );
        }

        for (proxy, journal) in proxies.iter().zip(single) {
            let records = journal.stop().await;
            let failed = unanswered(&records);
            println!(
                "{target} killed, {proxy:?}: {} of {} requests failed",
                failed.len(),
                records.len()
            );

            assert!(
                failed.len() <= CLIENTS as usize,
                "{target}: more than were in flight: {failed:?}"
            );
        }

        lab.start(target).await?;
        wait_answered_by(&lab, "west").await?;
    }

    lab.down().await
}
