//! `west` is behind NAT, at the end of a long and lossy link. `south` calls it on the reverse path,
//! and relays for `east`.

use std::net::SocketAddr;

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::client::mtls::{MtlsClient, forwarded_sni};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_scenarios::TIMEOUT;
use multi_cluster_e2e_scenarios::paths::start_with_paths;

use super::{hold, real_links, retry, seconds, set_quality, stop_lab};

const NAME: &str = "echo.demo.svc.clusterset.local";

/// Sends requests to a gateway or an Envoy, on one long-lived connection and on new ones.
async fn keep_calling(proxy: SocketAddr, what: String) -> anyhow::Result<()> {
    let host = format!("{NAME}:{SERVICE_PORT}");
    let connect = async || {
        let mut connection = Connection::open(proxy).await?;
        connection.get(&host, TIMEOUT).await?;
        anyhow::Ok(connection)
    };

    let mut open = retry(&format!("west to respond to {what}"), connect).await?;
    let call = async || {
        let (old, new) = tokio::join!(open.get(&host, TIMEOUT), connect());
        old.with_context(|| format!("the long-lived connection to {what} failed"))?;
        new.map(drop)
            .with_context(|| format!("a new connection to {what} failed"))
    };
    hold(seconds(10, 120), call).await
}

/// Gateways and Envoys reuse their connections to `west`. Each of these TLS connections needs a
/// callback.
async fn keep_connecting(lab: &Lab, from: &str, entry: SocketAddr) -> anyhow::Result<()> {
    let client = MtlsClient::as_gateway(&lab.cluster(from)?.agent_socket).await?;
    let sni = forwarded_sni(
        &lab.cluster("west")?.id,
        &format!("demo/echo:{SERVICE_PORT}"),
    )?;

    let call = async || {
        let answer = client.call(entry, &sni).await?.answer;
        ensure!(answer.is_ok(), "{answer:?}");
        Ok(())
    };

    hold(seconds(10, 120), call)
        .await
        .with_context(|| format!("a TLS connection from {from} failed"))
}

#[tokio::test(flavor = "multi_thread")]
async fn reverse_path_and_relay_fail_no_request_at_300_ms_and_1_percent_loss() -> anyhow::Result<()>
{
    if real_links().is_none() {
        return Ok(());
    }

    let lab = start_with_paths(&["east", "west"], &["south"]).await?;
    set_quality(&lab, ["west", "south"], "300ms,1%")?;
    set_quality(&lab, ["east", "south"], "20ms,1%")?;

    let mut clients = Vec::new();
    for from in ["east", "south"] {
        let vip = *lab
            .dig(from, NAME, "A")
            .await?
            .addresses()
            .first()
            .context("the service has no address")?;

        clients.push(keep_calling(
            (vip, SERVICE_PORT).into(),
            format!("the gateway of {from}"),
        ));

        if let Some(envoy) = &lab.cluster(from)?.envoy {
            clients.push(keep_calling(envoy.outbound, format!("the Envoy of {from}")));
        }
    }

    let south = lab.cluster("south")?;
    let internal = south
        .connectivity
        .as_ref()
        .context("south has no internal port")?
        .internal;

    let called = tokio::try_join!(
        try_join_all(clients),
        keep_connecting(&lab, "east", south.advertised_address()),
        keep_connecting(&lab, "south", internal),
    );

    // It shows the reverse sessions that were replaced.
    println!("{}", lab.log_tail("west-gateway"));
    called?;
    stop_lab(&lab).await
}
