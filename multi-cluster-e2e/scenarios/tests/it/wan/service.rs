//! A TCP service whose clients can wait for a response for any time, as for a long poll or a slow
//! query.

use std::io::ErrorKind;
use std::net::SocketAddr;

use anyhow::{Context, bail, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_scenarios::TIMEOUT;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::retry;

/// The pod answers this line with the name of its cluster, and ignores other lines.
const QUESTION: &str = "cluster?";
/// Far more than a handshake or a probe sends.
pub(super) const BULK_BYTES: usize = 100_000;

/// The pods run until this is dropped.
pub(super) struct Service {
    /// The address for clients in east.
    pub(super) vip: SocketAddr,
    /// The pod in west, over the link but without gateways.
    pub(super) direct: SocketAddr,
    _pods: JoinSet<()>,
}

impl Service {
    /// Exports the service from all clusters except east, which prefers them in their order.
    pub(super) async fn export(lab: &Lab) -> anyhow::Result<Self> {
        let exporters = &lab.topology().clusters[1..];
        let order: Vec<&str> = exporters
            .iter()
            .map(|cluster| cluster.id.as_str())
            .collect();

        let policy = serde_json::json!({
            "apiVersion": "isthmus.dev/v1alpha1",
            "kind": "FailoverPolicy",
            "metadata": {"name": "far", "namespace": "demo"},
            "spec": {"services": ["far"], "clusters": order, "return": {"afterSeconds": 1, "overSeconds": 1}},
        });

        lab.save_manifest_text("east", "policy.yaml", &policy.to_string())?;
        let mut pods = JoinSet::new();
        let mut addresses = None;

        // The last choice first: each exporter responds once, which proves that the gateway knows
        // it.
        for cluster in exporters.iter().rev() {
            let listener = TcpListener::bind((cluster.gateway.ip(), 0)).await?;
            let address = listener.local_addr()?;
            pods.spawn(serve(listener, cluster.id.to_string()));

            let pod = PodEntry {
                name: "far-1".to_owned(),
                address,
                ready: true,
            };

            lab.save_manifest(
                cluster.id.as_str(),
                &ServiceManifest::exported(cluster, "far", pod),
            )?;

            let vip = retry("the service to be imported", async || resolve(lab).await).await?;
            Client::reach(vip, cluster.id.as_str()).await?;
            addresses = Some((
                vip,
                SocketAddr::new(cluster.advertised_address().ip(), address.port()),
            ));
        }

        let (vip, direct) = addresses.context("the lab has no exporter")?;
        Ok(Self {
            vip,
            direct,
            _pods: pods,
        })
    }

    /// Waits until `cluster` responds to ten consecutive new connections.
    pub(super) async fn wait_all_answered_by(&self, cluster: &str) -> anyhow::Result<()> {
        let call_repeatedly = async || {
            for _ in 0..10 {
                Client::connect(self.vip)
                    .await?
                    .expect_answer(cluster)
                    .await?;
            }
            Ok(())
        };

        retry(
            &format!("{cluster} to get all new connections"),
            call_repeatedly,
        )
        .await
    }
}

async fn resolve(lab: &Lab) -> anyhow::Result<SocketAddr> {
    let answer = lab
        .dig("east", "far.demo.svc.clusterset.local", "A")
        .await?;

    Ok((
        *answer
            .addresses()
            .first()
            .context("the service has no address")?,
        SERVICE_PORT,
    )
        .into())
}

async fn serve(listener: TcpListener, cluster: String) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let mut lines = BufReader::new(stream).lines();
        let answer = format!("{cluster}\n");
        connections.spawn(async move {
            while let Some(line) = lines.next_line().await? {
                if line == QUESTION {
                    lines.get_mut().write_all(answer.as_bytes()).await?;
                }
            }
            anyhow::Ok(())
        });
    }
}

pub(super) struct Client(BufReader<TcpStream>);

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = timeout(TIMEOUT, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Connects until `cluster` responds.
    pub(super) async fn reach(address: SocketAddr, cluster: &str) -> anyhow::Result<Self> {
        let connect = async || {
            let mut client = Self::connect(address).await?;
            client.expect_answer(cluster).await?;
            Ok(client)
        };
        retry(&format!("{cluster} to respond"), connect).await
    }

    pub(super) fn port(&self) -> anyhow::Result<u16> {
        Ok(self.0.get_ref().local_addr()?.port())
    }

    /// Returns the cluster that responds.
    pub(super) async fn ask(&mut self) -> anyhow::Result<String> {
        self.0.write_all(format!("{QUESTION}\n").as_bytes()).await?;
        let mut line = String::new();
        let length = timeout(TIMEOUT, self.0.read_line(&mut line))
            .await
            .context("the connection hangs")??;
        ensure!(length > 0, "the connection was closed without a reset");
        Ok(line.trim().to_owned())
    }

    pub(super) async fn expect_answer(&mut self, cluster: &str) -> anyhow::Result<()> {
        let answer = self.ask().await?;
        ensure!(answer == cluster, "{answer} responded instead of {cluster}");
        Ok(())
    }

    pub(super) async fn expect_reset(&mut self) -> anyhow::Result<()> {
        match self.ask().await {
            Err(error) if is_kind(&error, ErrorKind::ConnectionReset) => Ok(()),
            Err(error) => Err(error.context("the client got no reset")),
            Ok(cluster) => bail!("{cluster} still responds"),
        }
    }

    /// Sends a request to which the pod does not respond.
    pub(super) async fn start_waiting(&mut self) -> anyhow::Result<()> {
        Ok(self.0.write_all(b"wait\n").await?)
    }

    /// Makes the connection stand out in byte counters.
    pub(super) async fn send_bulk(&mut self) -> anyhow::Result<()> {
        self.0
            .write_all(("x".repeat(BULK_BYTES) + "\n").as_bytes())
            .await?;
        self.ask().await.map(drop)
    }

    /// Checks that the connection is open, without sending anything.
    pub(super) fn expect_open(&self) -> anyhow::Result<()> {
        match self.0.get_ref().try_read(&mut [0]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            other => bail!("the connection has ended: {other:?}"),
        }
    }
}

pub(super) fn is_kind(error: &anyhow::Error, kind: ErrorKind) -> bool {
    error
        .downcast_ref::<std::io::Error>()
        .is_some_and(|error| error.kind() == kind)
}
