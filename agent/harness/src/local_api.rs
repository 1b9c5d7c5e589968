//! The agent's API for Envoys and gateways, without the rest of the agent.

use std::sync::Arc;

use agent_agent::control::{Gateways, LocalApi, RequestLimits};
use agent_testkit::envoy::socket;
use agent_xds::{ConfigSender, MeshReceiver, XdsStatus};
use federation_client::RequestCounts;
use federation_kit::grpc::LocalAddr;
use federation_model::UnixMillis;
use federation_testkit::ca::Ca;
use prometheus_client::registry::Registry;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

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

pub fn request_limits(mesh: &MeshReceiver, registry: &mut Registry) -> RequestLimits {
    RequestLimits::new(
        mesh.clone(),
        RequestCounts::default(),
        Arc::new(|| UnixMillis(1)),
        registry,
    )
}
