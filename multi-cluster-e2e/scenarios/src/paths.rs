//! Shared by tests of clusters behind NAT and of relays. `west` exports the sample services, and
//! `south` can be a relay.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::backend::BackendResponse;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::http::{HttpResponse, get_through_envoy};
use multi_cluster_e2e_lab::client::mtls::{MtlsClient, forwarded_sni};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::samples::{GUARDED, NAMESPACE};
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wan::{LinkMode, check_nat_support};
use tokio::net::UdpSocket;

use crate::failover::Proxy;
use crate::{retry, start_lab};

/// Number of consecutive requests after which a path counts as stable.
const STABLE: usize = 5;
/// How long a client waits until it sends its datagram again.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(500);

/// Starts `east`, `west` and `south` with links between them, and with Envoys if Envoy is
/// installed. The clusters in `nat` are behind real NAT if this process can create it, and
/// otherwise only have no inbound address.
pub async fn start_with_paths(nat: &[&str], relays: &[&str]) -> anyhow::Result<Arc<Lab>> {
    let ids = |names: &[&str]| {
        names
            .iter()
            .map(|id| id.parse())
            .collect::<Result<Vec<_>, _>>()
    };

    let spec = LabSpec {
        envoy: Binaries::envoy().is_ok(),
        wan: "east-west=2ms".parse()?,
        links: LinkMode::detect(),
        nat: ids(nat)?,
        real_nat: !nat.is_empty() && check_nat_support().is_ok(),
        relays: ids(relays)?,
        ..LabSpec::default()
    };

    start_lab(&["east", "west", "south"], spec).await
}

/// The proxies that the clients of such a lab can use.
pub fn proxies() -> Vec<Proxy> {
    [Proxy::Gateway]
        .into_iter()
        .chain(Binaries::envoy().ok().and(Some(Proxy::Envoy)))
        .collect()
}

/// Sends a request from `east` on a new connection.
pub async fn request(
    lab: &Lab,
    proxy: Proxy,
    service: &str,
    path: &str,
) -> anyhow::Result<HttpResponse> {
    let url = format!("http://{service}.{NAMESPACE}.svc.clusterset.local:{SERVICE_PORT}{path}");
    match proxy {
        Proxy::Gateway => lab.curl("east", &url).await,
        Proxy::Envoy => get_through_envoy(lab.cluster("east")?, &url).await,
    }
}

/// The response of a pod to a request from `east`.
pub async fn call(lab: &Lab, proxy: Proxy, service: &str) -> anyhow::Result<BackendResponse> {
    request(lab, proxy, service, "/").await?.backend()
}

/// Waits until `west` responds to several consecutive requests from `east`, through each proxy.
pub async fn wait_reachable(lab: &Lab, service: &str) -> anyhow::Result<()> {
    for proxy in proxies() {
        let call_repeatedly = async || {
            for _ in 0..STABLE {
                let cluster = call(lab, proxy, service).await?.cluster;
                ensure!(cluster == "west", "{cluster} responded");
            }
            Ok(())
        };

        retry(
            &format!("{service} to respond through the {proxy:?}"),
            call_repeatedly,
        )
        .await?;
    }

    Ok(())
}

/// Checks that mTLS from `east` ends in `west`, which applies its export scopes and policies.
/// `entry` forwards the connections.
pub async fn check_identities(lab: &Lab, entry: std::net::SocketAddr) -> anyhow::Result<()> {
    let east = lab.cluster("east")?;
    let west = lab.cluster("west")?;
    let client = MtlsClient::as_gateway(&east.agent_socket).await?;

    for (service, is_exported) in [("echo", true), ("reports", false), ("private", false)] {
        let sni = forwarded_sni(&west.id, &format!("{NAMESPACE}/{service}:{SERVICE_PORT}"))?;
        let outcome = client.call(entry, &sni).await?;
        ensure!(
            outcome.answer.is_ok() == is_exported,
            "{service}: {:?}",
            outcome.answer
        );

        let server = outcome.server.context("the client saw no certificate")?;
        ensure!(
            server.trust_domain().as_str() == "west.lab",
            "{server} terminated TLS for {service}"
        );
    }

    if east.envoy.is_some() {
        let allowed = retry("the Envoy of west to respond", async || {
            call(lab, Proxy::Envoy, GUARDED).await
        })
        .await?;
        let identity = allowed.headers.get("x-forwarded-client-cert");
        let is_client =
            identity.is_some_and(|text| text.contains("spiffe://east.lab/ns/demo/sa/client"));
        ensure!(is_client, "the pod saw {identity:?}");

        let denied = request(lab, Proxy::Envoy, GUARDED, "/admin").await?;
        ensure!(denied.status == 403, "{denied:?}");
    }

    Ok(())
}

/// Exports a UDP service from `west`, and waits until it responds to a client in `east`.
pub async fn check_datagrams(lab: &Lab) -> anyhow::Result<()> {
    let west = lab.cluster("west")?;
    let pod = UdpSocket::bind((west.gateway.ip(), 0)).await?;
    let entry = PodEntry {
        name: "udp-1".to_owned(),
        address: pod.local_addr()?,
        ready: true,
    };

    let yaml = ServiceManifest::exported(west, "udp", entry).to_yaml();
    let yaml = yaml
        .replace("protocol: TCP", "protocol: UDP")
        .replace("      appProtocol: http\n", "");
    lab.save_manifest_text("west", "udp.yaml", &yaml)?;

    let exchange = async || {
        let answer = lab
            .dig(
                "east",
                &format!("udp.{NAMESPACE}.svc.clusterset.local"),
                "A",
            )
            .await?;

        let vip = *answer
            .addresses()
            .first()
            .context("the service has no address")?;

        let client = UdpSocket::bind((west.gateway.ip(), 0)).await?;
        let mut buffer = [0; 4];
        client.send_to(b"ping", (vip, SERVICE_PORT)).await?;
        tokio::time::timeout(DATAGRAM_TIMEOUT, client.recv(&mut buffer)).await??;
        ensure!(buffer == *b"ping", "the response is {buffer:?}");
        Ok(())
    };

    tokio::select! {
        exchanged = retry("a datagram to return", exchange) => exchanged,
        failed = return_datagrams(&pod) => failed,
    }
}

async fn return_datagrams(socket: &UdpSocket) -> anyhow::Result<()> {
    let mut buffer = [0; 4];
    loop {
        let (_, client) = socket.recv_from(&mut buffer).await?;
        socket.send_to(&buffer, client).await?;
    }
}
