//! West has two gateways behind one address: an HAProxy in TCP mode, with round robin and without
//! health checks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::{select_ok, try_join_all};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::gateway::gateway_toml;

use super::service::{BULK_BYTES, Client, Service};
use super::{EAST_WEST, retry, start_lab, stop_lab};

const GATEWAYS: [&str; 2] = ["west-gateway-1", "west-gateway-2"];
const CLIENTS: usize = 8;
/// Less than a gateway needs to give up a session, so a connection that waits for the hung gateway
/// exceeds it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the lab and the admin addresses of the two gateways. `None` if the test is skipped.
pub(super) async fn start_balanced_lab(
    wan: &str,
    idle_timeout: Duration,
) -> anyhow::Result<Option<(Arc<Lab>, Vec<SocketAddr>)>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let Some(haproxy) = std::env::split_paths(&path)
        .map(|dir| dir.join("haproxy"))
        .find(|file| file.is_file())
    else {
        federation_testkit::skip("it needs HAProxy: run `make network-tools`");
        return Ok(None);
    };

    let Some(lab) = start_lab(1, &EAST_WEST, wan).await? else {
        return Ok(None);
    };

    let address = lab.cluster("west")?.gateway;
    let idle = idle_timeout.as_secs();
    let mut config = format!(
        "global\n maxconn 200\nlisten west\n bind {address}\n mode tcp\n balance roundrobin\n \
         timeout connect 5s\n timeout client {idle}s\n timeout server {idle}s\n"
    );
    let mut ports = Ports::new(PortChoice::Random);
    let mut admins = Vec::new();

    for name in GATEWAYS {
        let listen = ports.pick(address.ip(), 0)?;
        let admin = ports.pick(address.ip(), 0)?;
        start_gateway(&lab, name, listen, admin).await?;
        config += &format!(" server {name} {listen}\n");
        admins.push(admin);
    }

    let file = lab.layout().cluster("west").join("haproxy.cfg");
    std::fs::write(&file, config)?;
    lab.stop("west-gateway", true).await?;

    lab.launch(
        "west-haproxy",
        haproxy,
        vec!["-db".into(), "-f".into(), file.into()],
    )?;
    Ok(Some((lab, admins)))
}

async fn start_gateway(
    lab: &Lab,
    name: &str,
    listen: SocketAddr,
    admin: SocketAddr,
) -> anyhow::Result<()> {
    let data = lab.layout().cluster("west").join(name);
    let mut config: toml::Table = gateway_toml(lab.layout(), lab.cluster("west")?)?.parse()?;
    config["name"] = name.into();
    config["data_dir"] = data.display().to_string().into();
    config["listen"] = listen.to_string().into();
    config["http_listen"] = admin.to_string().into();

    // Only one process can listen on the VIPs.
    config["egress"]["enabled"] = false.into();

    let file = data.with_extension("toml");
    std::fs::write(&file, config.to_string())?;

    lab.launch(
        name,
        lab.binaries().program("isthmus-gateway")?,
        vec!["--config".into(), file.into()],
    )?;
    lab.wait_ready(name, admin).await.map(drop)
}

/// Opens connections, and fails unless each gateway carries one of them.
async fn connect_to_both(
    lab: &Lab,
    admins: &[SocketAddr],
    service: &Service,
) -> anyhow::Result<Vec<Client>> {
    let bytes = |admin: &SocketAddr| {
        lab.observer()
            .metric(*admin, "isthmus_gateway_bytes_total", "ingress")
    };
    let before = try_join_all(admins.iter().map(bytes)).await?;
    let mut clients = try_join_all((0..CLIENTS).map(|_| Client::connect(service.vip))).await?;
    try_join_all(clients.iter_mut().map(Client::send_bulk)).await?;

    let after = try_join_all(admins.iter().map(bytes)).await?;
    let carried: Vec<f64> = after
        .iter()
        .zip(before)
        .map(|(after, before)| after - before)
        .collect();

    ensure!(
        carried.iter().all(|bytes| *bytes > BULK_BYTES as f64 / 2.0),
        "they carried {carried:?} bytes"
    );
    Ok(clients)
}

async fn spread_and_avoid_hung_gateway(wan: &str) -> anyhow::Result<()> {
    let Some((lab, admins)) = start_balanced_lab(wan, Duration::from_secs(60)).await? else {
        return Ok(());
    };
    let service = Service::export(&lab).await?;
    let spread = async || connect_to_both(&lab, &admins, &service).await;
    let mut clients = retry("connections to spread over both gateways", spread).await?;

    lab.pause(GATEWAYS[0]).await?;
    let resets = clients
        .iter_mut()
        .map(|client| Box::pin(client.expect_reset()));
    select_ok(resets)
        .await
        .context("the hung gateway keeps its clients waiting")?;
    let call = async |_| Client::connect(service.vip).await?.ask().await;
    let call_in_rounds = async || {
        for _ in 0..5 {
            tokio::time::timeout(ANSWER_TIMEOUT, try_join_all((0..CLIENTS).map(call))).await??;
        }
        Ok(())
    };
    retry("new connections to avoid the hung gateway", call_in_rounds).await?;
    let answers = clients.iter_mut().map(|client| Box::pin(client.ask()));
    select_ok(answers)
        .await
        .context("the healthy gateway lost its connections too")?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_spread_over_near_gateways_and_avoid_a_hung_one() -> anyhow::Result<()> {
    spread_and_avoid_hung_gateway("east-west=0ms").await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_spread_over_distant_gateways_and_avoid_a_hung_one() -> anyhow::Result<()> {
    spread_and_avoid_hung_gateway("east-west=80ms").await
}
