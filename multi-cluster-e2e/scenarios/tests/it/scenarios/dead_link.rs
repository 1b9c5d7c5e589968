//! A link drops all packets without an error. Gateways and Envoys use another cluster, clients that
//! wait can retry, and traffic returns when the link works again.

use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::{
    Proxy, set_link, start_clients, start_two_exporters, unanswered, wait_all_answered_by,
    wait_answered_by,
};
use multi_cluster_e2e_scenarios::wait_status_matches;

#[tokio::test(flavor = "multi_thread")]
async fn requests_avoid_a_dead_link_until_it_recovers() -> anyhow::Result<()> {
    let envoy = Binaries::envoy().is_ok();
    let lab = start_two_exporters(envoy).await?;
    let through_gateway = start_clients(&lab, Proxy::Gateway, 5).await?;

    let through_envoy = if envoy {
        Some(start_clients(&lab, Proxy::Envoy, 5).await?)
    } else {
        None
    };

    set_link(&lab, ["east", "west"], LinkStatus::Down)?;
    for journal in through_envoy.iter().chain([&through_gateway]) {
        wait_all_answered_by(journal, "south").await?;
    }

    let gateway = lab.cluster("east")?.gateway_http;
    wait_status_matches(
        &lab,
        gateway,
        "the gateway to report the ejected cluster",
        |status| {
            let Some(ejected) = status["avoided"].as_array() else {
                return false;
            };
            ejected.iter().any(|target| target["because"] == "silent")
        },
    )
    .await?;

    set_link(&lab, ["east", "west"], LinkStatus::Up)?;
    wait_answered_by(&lab, "west").await?;

    for journal in through_envoy.into_iter().chain([through_gateway]) {
        let records = journal.stop().await;
        assert!(
            unanswered(&records).is_empty(),
            "{:?}",
            unanswered(&records)
        );
    }

    lab.down().await
}
