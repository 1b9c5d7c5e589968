//! One of a cluster's two gateways is drained and stopped: no request fails. The last gateway
//! cannot be drained.

use std::ffi::OsString;
use std::fs::{read_to_string, write};
use std::net::SocketAddr;

use anyhow::ensure;
use federation_api::federation::DrainRequest;
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::topology::LabCluster;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::failover::{Proxy, request_spec};
use multi_cluster_e2e_scenarios::{TIMEOUT, start_small_lab};

/// Starts a second gateway and adds it to the agent's configuration. Returns its listener and HTTP
/// addresses.
pub(super) async fn start_second_gateway(
    lab: &Lab,
    west: &LabCluster,
) -> anyhow::Result<(SocketAddr, SocketAddr)> {
    let mut ports = Ports::new(PortChoice::Random);
    let listen = ports.pick(west.gateway.ip(), 0)?;
    let http = ports.pick(west.gateway_http.ip(), 0)?;
    let dir = lab.layout().cluster("west");
    let name = "west-gateway-2";
    // Like the first one, with its own addresses and data directory.
    let config = read_to_string(dir.join("gateway.toml"))?
        .replace(&west.gateway.to_string(), &listen.to_string())
        .replace(&west.gateway_http.to_string(), &http.to_string())
        .replace("gateway-data", "gateway-2-data")
        .replace("enabled = true", "enabled = false");
    write(dir.join("gateway-2.toml"), config)?;
    let args = vec![
        OsString::from("--config"),
        dir.join("gateway-2.toml").into(),
    ];
    lab.launch(name, lab.binaries().program("isthmus-gateway")?, args)?;
    lab.wait_ready(name, http).await?;

    let config = read_to_string(dir.join("agent.toml"))?;
    write(
        dir.join("agent.toml"),
        format!("{config}\n[[gateways]]\naddress = \"{listen}\"\nweight = 1\n"),
    )?;
    lab.stop(&west.agent_name(), false).await?;
    lab.start(&west.agent_name()).await?;
    Ok((listen, http))
}

/// Number of inbound connections that a gateway has accepted.
async fn accepted(lab: &Lab, http: SocketAddr) -> anyhow::Result<f64> {
    lab.observer()
        .metric(
            http,
            "isthmus_gateway_connections_total",
            "direction=\"ingress\"",
        )
        .await
}

/// Waits until this many more requests have finished.
async fn wait_requests(journal: &RequestJournal, requests: usize) -> anyhow::Result<()> {
    let expected = journal.len() + requests;
    let check = || async {
        let finished = journal.len();
        Ok(if finished >= expected {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{finished} of {expected}"))
        })
    };

    wait_until("more requests to finish", TIMEOUT, check)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_drained_gateway_fails_no_request() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let west = lab.cluster("west")?;
    let (listen, http) = start_second_gateway(&lab, west).await?;
    // Each request needs a new connection, because existing ones stay with their gateway.
    let spec = RequestJournalSpec {
        requests_per_connection: Some(1),
        ..request_spec(&lab, Proxy::Gateway).await?
    };
    let journal = RequestJournal::start(spec).await?;
    let used = || async {
        let count = accepted(&lab, http).await?;
        Ok(if count > 10.0 {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{count} connections"))
        })
    };
    wait_until("requests through the second gateway", TIMEOUT, used).await?;

    let operator = lab.operator()?;
    let drain = |gateway: SocketAddr| DrainRequest {
        cluster: west.id.to_string(),
        percent: 0,
        over_seconds: 1,
        force: false,
        gateway: gateway.to_string(),
    };
    operator.drain(&drain(west.advertised_address())).await?;
    let unused = || async {
        let before = accepted(&lab, west.gateway_http).await?;
        wait_requests(&journal, 50).await?;
        let after = accepted(&lab, west.gateway_http).await?;
        Ok(if after > before {
            Condition::NotMet(format!("{} connections", after - before))
        } else {
            Condition::Met(())
        })
    };
    wait_until(
        "the first gateway to receive no more requests",
        TIMEOUT,
        unused,
    )
    .await?;
    let last = operator.drain(&drain(listen)).await;
    ensure!(
        last.is_err_and(|error| error.reason() == Some("last_gateway")),
        "the last gateway was drained"
    );

    lab.stop(&west.gateway_name(), true).await?;
    wait_requests(&journal, 100).await?;
    let records = journal.stop().await;
    let failed: Vec<_> = records
        .iter()
        .filter(|record| record.failures > 0)
        .collect();
    println!("{} requests, {} failed", records.len(), failed.len());
    ensure!(failed.is_empty(), "{failed:?}");
    lab.down().await
}
