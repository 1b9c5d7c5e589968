//! A gateway or a workload is killed under load: requests move to another cluster immediately, and
//! only those in flight can fail.

use std::io::ErrorKind;

use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::failover::{
    CLIENTS, Proxy, SERVICE, start_clients, start_two_exporters, unanswered, wait_all_answered_by,
    wait_answered_by,
};
use multi_cluster_e2e_scenarios::{TIMEOUT, start_lab};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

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

#[tokio::test(flavor = "multi_thread")]
async fn killed_gateway_does_not_look_like_the_end_of_the_data() -> anyhow::Result<()> {
    let lab = start_lab(&["east", "west"], LabSpec::default()).await?;

    for gateway in ["west-gateway", "east-gateway"] {
        let service = Proxy::Gateway.client(&lab, "east", SERVICE).await?;
        let mut client = TcpStream::connect(service.dial).await?;
        client
            .write_all(b"GET / HTTP/1.1\r\nhost: echo\r\n\r\n")
            .await?;
        timeout(TIMEOUT, client.read_u8()).await??;

        lab.stop(gateway, true).await?;
        let end = timeout(TIMEOUT, client.read_to_end(&mut Vec::new())).await?;
        let end = end.map_err(|error| error.kind());
        assert_eq!(end, Err(ErrorKind::ConnectionReset), "{gateway}");
        lab.start(gateway).await?;
    }

    lab.down().await
}
