//! Fixtures that run the agent or its local API. The others are in `agent-testkit`.

pub mod agent;
pub mod backend;
mod envoy;
pub mod ingress;
pub mod mesh;
pub mod peers;
pub mod scrape;
pub mod sidecar;
pub mod tls_api;

use agent_agent::control::{Gateways, LocalApi};
use agent_testkit::envoy::socket;
use agent_xds::{ConfigSender, NodeMeta, XdsStatus};
use federation_kit::grpc::LocalAddr;
use federation_testkit::ca::Ca;
use prometheus_client::registry::Registry;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The settings of an Envoy with a certificate for `demo/client`.
pub fn workload() -> NodeMeta {
    NodeMeta {
        namespace: Some("demo".parse().unwrap()),
        service_account: Some("client".to_owned()),
        ..NodeMeta::default()
    }
}

/// The local API of an agent on a Unix socket. It stops with the runtime of the test.
pub struct LocalApiServer {
    pub address: LocalAddr,
    pub config: ConfigSender,
    pub status: XdsStatus,
    pub gateways: Gateways,
    pub traffic: agent_xds::TrafficCollector,
    pub stop: CancellationToken,
    pub task: JoinHandle<()>,
    pub dir: TempDir,
}

impl LocalApiServer {
    pub async fn start(ca: &Ca) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), ca).await
    }

    /// Stops the server, and starts another one without a configuration on the same socket.
    pub async fn restart(self, ca: &Ca) -> Self {
        self.stop.cancel();
        self.task.await.unwrap();
        Self::start_in(self.dir, ca).await
    }

    async fn start_in(dir: TempDir, ca: &Ca) -> Self {
        let (config, receiver) = agent_xds::config::channel();
        let api = LocalApi::bind(
            &socket(&dir),
            receiver,
            ca.issuer(),
            &mut Registry::default(),
        )
        .await
        .unwrap();

        Self::run(api, config, dir)
    }

    /// Runs an API that is bound to the [`socket`] in `dir`.
    pub fn run(api: LocalApi, config: ConfigSender, dir: TempDir) -> Self {
        let status = api.xds_status();
        let gateways = api.gateways();
        let traffic = api.traffic();
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let task = tokio::spawn(async move { api.run(stopped).await.unwrap() });

        Self {
            address: socket(&dir),
            config,
            status,
            gateways,
            traffic,
            stop,
            task,
            dir,
        }
    }
}
