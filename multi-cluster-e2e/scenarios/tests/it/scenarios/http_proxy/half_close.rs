//! A client or a server that closes its direction, and then reads. Squid closes both directions of
//! a tunnel at the first FIN.

use std::sync::Arc;

use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{Inbound, NodeMeta};
use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::envoy::{self, EnvoySpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::samples::NAMESPACE;
use multi_cluster_e2e_lab::topology::{LabCluster, SERVICE_PORT};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// One response can arrive before the proxy has seen the FIN.
const CALLS: usize = 10;
/// The first byte of a connection says who closes first.
const CLIENT_FIRST: u8 = 1;
const SERVER_FIRST: u8 = 2;

/// Exports a TCP service in `EndToEnd` mode, whose connections have their own tunnels, and calls
/// it. Needs Envoy.
pub(super) async fn expect_responses(lab: &Lab, from: &str, exporter: &str) -> anyhow::Result<()> {
    let cluster = lab.cluster(exporter)?;
    let service = format!("tcp-{exporter}");
    let ip = LabCluster::pod_address(cluster.octet, 50);
    let mut ports = Ports::new(PortChoice::Random);
    let listener = TcpListener::bind((ip, 0)).await?;
    let listen = ports.pick(ip, 0)?;
    let admin = ports.pick(ip, 0)?;
    let inbound = Inbound {
        service: service.parse()?,
        namespace: NAMESPACE.parse()?,
        port: SERVICE_PORT.try_into()?,
        listen,
        backend: listener.local_addr()?,
    };
    let meta = NodeMeta {
        namespace: Some(NAMESPACE.parse()?),
        service_account: Some("tcp".to_owned()),
        // Without labels, the policy of the sample service `guarded` would deny all clients.
        labels: Some(Arc::new([("app".to_owned(), service.clone())].into())),
        inbound: vec![inbound],
        ..NodeMeta::default()
    };
    envoy::start(
        lab,
        cluster,
        EnvoySpec {
            name: service.clone(),
            admin,
            meta,
            protocol: XdsProtocol::Sotw,
        },
    )?;
    let pod = PodEntry {
        name: service.clone(),
        address: listen,
        ready: true,
    };
    let mut manifest = ServiceManifest::exported(cluster, &service, pod);
    manifest.annotations = vec![
        ("isthmus.dev/mtls".to_owned(), "EndToEnd".to_owned()),
        (
            "isthmus.dev/identities".to_owned(),
            format!("spiffe://{exporter}.lab/ns/{NAMESPACE}/sa/tcp"),
        ),
    ];
    lab.save_manifest_text(
        exporter,
        &manifest.file_name(),
        &manifest.to_yaml().replace(": http\n", ": tcp\n"),
    )?;

    let calls = || async { Ok(Condition::from_result(call(lab, from, &service).await)) };
    let what = format!("{service} to respond to half-closed connections from {from}");
    tokio::select! {
        responded = wait_until(&what, TIMEOUT, calls) => responded.map(drop),
        failed = serve(listener) => failed,
    }
}

async fn call(lab: &Lab, from: &str, service: &str) -> anyhow::Result<()> {
    let answer = lab
        .dig(
            from,
            &format!("{service}.{NAMESPACE}.svc.clusterset.local"),
            "A",
        )
        .await?;

    let vip = *answer
        .addresses()
        .first()
        .context("the service has no address")?;

    for call in 0..CALLS {
        let request = format!("request {call}");
        let mut response = String::new();
        let mut stream = TcpStream::connect((vip, SERVICE_PORT)).await?;
        stream.write_u8(SERVER_FIRST).await?;
        stream.read_to_end(&mut Vec::new()).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.shutdown().await?;

        let mut stream = TcpStream::connect((vip, SERVICE_PORT)).await?;
        stream.write_u8(CLIENT_FIRST).await?;
        stream.shutdown().await?;
        stream.read_to_string(&mut response).await?;
        ensure!(
            response == request,
            "the response to {request:?} is {response:?}"
        );
    }

    Ok(())
}

/// Closes first and stores what the client then sends, or returns the stored data after the client
/// has closed.
async fn serve(listener: TcpListener) -> anyhow::Result<()> {
    let mut stored = Vec::new();
    loop {
        let mut stream = listener.accept().await?.0;
        let exchange = async {
            if stream.read_u8().await? == SERVER_FIRST {
                stored.clear();
                stream.shutdown().await?;
                stream.read_to_end(&mut stored).await.map(drop)
            } else {
                stream.read_to_end(&mut Vec::new()).await?;
                stream.write_all(&stored).await
            }
        };

        // The client reports lost data.
        let _ = exchange.await;
    }
}
