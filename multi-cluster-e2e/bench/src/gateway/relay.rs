//! The programs that relay connections.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{GatewayConfig, ServicePortId};
use anyhow::Context;
use federation_trust::DomainCa;
use multi_cluster_e2e_lab::binaries::Binaries;
use rustls::ClientConnection;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::agent::{Agent, config, new_ca, route};
use super::load;
use crate::program::{Program, unused_address};

/// How long a program may need to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A running program. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    /// The first message of a client that the program relays.
    pub(crate) hello: Arc<[u8]>,
    processes: Vec<Program>,
    _agents: Vec<Agent>,
}

impl Relay {
    /// Starts a gateway that relays connections to `server`.
    pub(crate) async fn isthmus(directory: &Path, server: SocketAddr) -> anyhow::Result<Self> {
        let port = service()?;
        let ca = new_ca("west")?;
        let address = unused_address().await?;
        let mut config = config(&[("west", &ca)])?;
        config.ingress.insert(port.clone(), route(server, true));
        let (process, agent) =
            start_gateway(&directory.join("relay"), address, ca, &config).await?;
        Self::new(address, hello(&port)?, vec![process], vec![agent]).await
    }

    /// The same with HAProxy. `None` if it is not installed.
    pub(crate) async fn haproxy(
        directory: &Path,
        server: SocketAddr,
    ) -> anyhow::Result<Option<Self>> {
        let port = service()?;
        let address = unused_address().await?;
        let config = format!(
            "global\n  maxconn 9000\ndefaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n\
             frontend tls\n  bind {address}\n  tcp-request inspect-delay 5s\n  tcp-request content accept if {{ req.ssl_hello_type 1 }}\n  \
             use_backend server if {{ req.ssl_sni -i {} }}\nbackend server\n  server server {server}\n",
            port.sni()
        );

        let file = directory.join("haproxy.cfg");
        std::fs::write(&file, config)?;

        let Some(process) =
            Program::start_peer(Command::new("haproxy").arg("-db").arg("-f").arg(file))?
        else {
            return Ok(None);
        };

        Self::new(address, hello(&port)?, vec![process], Vec::new())
            .await
            .map(Some)
    }

    /// Waits until connections are relayed.
    pub(crate) async fn new(
        address: SocketAddr,
        hello: Arc<[u8]>,
        processes: Vec<Program>,
        agents: Vec<Agent>,
    ) -> anyhow::Result<Self> {
        let relay = Self {
            address,
            hello,
            processes,
            _agents: agents,
        };

        let relayed = async {
            while load::open(relay.address, &relay.hello, 1).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        };

        timeout(START_TIMEOUT, relayed)
            .await
            .context("the program relays no connections")?;
        Ok(relay)
    }

    pub(crate) fn processes(&self) -> &[Program] {
        &self.processes
    }

    /// The CPU time that it has used.
    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.iter().map(Program::cpu).sum()
    }

    /// See [`Program::exact_cpu`].
    pub(crate) fn exact_cpu(&self) -> anyhow::Result<Duration> {
        self.processes.iter().map(Program::exact_cpu).sum()
    }

    /// Its memory in bytes.
    pub(crate) fn memory(&self) -> f64 {
        self.processes.iter().map(Program::memory).sum()
    }
}

/// Starts a gateway that listens on `address`.
pub(crate) async fn start_gateway(
    directory: &Path,
    address: SocketAddr,
    ca: impl Into<Arc<DomainCa>>,
    config: &GatewayConfig,
) -> anyhow::Result<(Program, Agent)> {
    let listeners = format!(
        "listen = \"{address}\"\nhttp_listen = \"{}\"",
        unused_address().await?
    );
    start_gateway_with(directory, &listeners, ca, config).await
}

/// Starts a gateway with these lines in its configuration file.
pub(crate) async fn start_gateway_with(
    directory: &Path,
    settings: &str,
    ca: impl Into<Arc<DomainCa>>,
    config: &GatewayConfig,
) -> anyhow::Result<(Program, Agent)> {
    std::fs::create_dir(directory)?;
    let agent = Agent::start(&directory.join("agent.sock"), ca, config).await?;
    let text = format!(
        "name = \"gateway\"\nagent = \"unix:{0}/agent.sock\"\ndata_dir = \"{0}/data\"\n{settings}\n",
        directory.display()
    );
    std::fs::write(directory.join("gateway.toml"), text)?;
    Ok((run_gateway(directory)?, agent))
}

/// Starts the gateway whose configuration file is in `directory`.
pub(crate) fn run_gateway(directory: &Path) -> anyhow::Result<Program> {
    let program = Binaries::locate()?.program("isthmus-gateway")?;
    Ok(Program::start(
        Command::new(program)
            .arg("--config")
            .arg(directory.join("gateway.toml")),
    )?)
}

fn service() -> anyhow::Result<ServicePortId> {
    Ok("demo/echo:443".parse()?)
}

/// The ClientHello of a client that calls a service.
fn hello(port: &ServicePortId) -> anyhow::Result<Arc<[u8]>> {
    let mut config = rustls::ClientConfig::builder_with_provider(federation_trust::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    config.alpn_protocols = vec![b"istio".to_vec()];

    let mut connection = ClientConnection::new(Arc::new(config), port.sni().try_into()?)?;
    let mut bytes = Vec::new();
    connection.write_tls(&mut bytes)?;
    Ok(bytes.into())
}
