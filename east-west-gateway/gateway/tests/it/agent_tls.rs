//! A gateway in a pod: it connects to its agent over TLS with a token, and the CA and token files
//! change at run time.

use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_api::gateway::AddressChanges;
use agent_data_plane::GatewayConfig;
use east_west_gateway_gateway::config::Config;
use federation_kit::grpc::LocalAddr;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::Ca;
use federation_testkit::eventually;
use federation_trust::Identity;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::backends;
use crate::clients::{TestClient, send_and_read};
use crate::fake_agent::FakeAgent;
use crate::fixture::{
    DEADLINE, TestGateway, TestPki, gateway_config, local, outbound, port, route,
};
use crate::relays::is_echoed;

const AGENT: &str = "spiffe://west.lab/isthmus/agent";

fn loopback() -> AddressChanges {
    AddressChanges {
        is_complete: true,
        added: vec!["127.0.0.0/8".to_owned()],
        ..AddressChanges::default()
    }
}

/// The files of a pod and the state of its agent.
struct Pod {
    pki: TestPki,
    config: GatewayConfig,
    directory: tempfile::TempDir,
    token: watch::Sender<String>,
    _backend: backends::Backend,
}

impl Pod {
    /// With a valid CA and a valid token.
    async fn new() -> Self {
        let pod = Self::without_files().await;
        pod.put_ca(pod.pki.ca("west.lab"));
        pod.put_token("good");
        pod
    }

    /// Without a CA and a token.
    async fn without_files() -> Self {
        let pki = TestPki::new();
        let backend = backends::after_end("west").await;
        let mut config = pki.config("west");
        config.ingress.insert(
            port("demo/echo", 80),
            route(&["*"], false, &[backend.address]),
        );

        let directory = tempfile::tempdir().unwrap();
        Self {
            pki,
            config,
            directory,
            token: watch::Sender::new("good".to_owned()),
            _backend: backend,
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces the CA file like the kubelet: with a new directory and a renamed symlink.
    fn put_ca(&self, Ca(ca): &Ca) {
        let generation = self.file(&format!("..{}", ca.fingerprint_hex()));
        std::fs::create_dir_all(&generation).unwrap();
        std::fs::write(generation.join("ca.pem"), ca.cert_pem()).unwrap();

        let temporary = self.file("..data_tmp");
        symlink(&generation, &temporary).unwrap();
        std::fs::rename(&temporary, self.file("..data")).unwrap();
        if !self.file("ca.pem").is_symlink() {
            symlink(Path::new("..data/ca.pem"), self.file("ca.pem")).unwrap();
        }
    }

    fn put_token(&self, token: &str) {
        std::fs::write(self.file("token.new"), token).unwrap();
        std::fs::rename(self.file("token.new"), self.file("token")).unwrap();
    }

    async fn agent(&self) -> FakeAgent {
        self.agent_as(([127, 0, 0, 1], 0).into(), self.pki.identity(AGENT))
            .await
    }

    async fn agent_as(&self, listen: SocketAddr, identity: Identity) -> FakeAgent {
        let token = self.token.subscribe();
        let agent = FakeAgent::start_tls(listen, identity, token, &self.pki, &self.config).await;
        agent.addresses.send_replace(loopback());
        agent
    }

    fn gateway_config(&self, agent: SocketAddr) -> Config {
        let unused = LocalAddr::Tcp(agent);
        Config {
            agent: format!("https://localhost:{}", agent.port())
                .parse()
                .unwrap(),
            agent_ca: self.file("ca.pem"),
            agent_token_file: self.file("token"),
            ..gateway_config(&unused, &self.file("data"))
        }
    }

    async fn gateway(&self, agent: SocketAddr) -> TestGateway {
        TestGateway::start_with_config(&self.gateway_config(agent)).await
    }

    async fn assert_serves(&self, gateway: &TestGateway) {
        let name = port("demo/echo", 80).sni();
        let client = TestClient::new(&self.pki, "spiffe://east.lab/isthmus/gateway");
        let mut stream = client
            .connect(gateway.addresses.ingress, &name)
            .await
            .unwrap();
        assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "west:x");
    }
}

fn address(agent: &FakeAgent) -> SocketAddr {
    let LocalAddr::Tcp(address) = agent.address else {
        panic!("the agent must listen on TCP")
    };
    address
}

/// Waits until `/status` shows a failed connection to the agent with this error.
async fn wait_for_problem(gateway: &TestGateway, text: &str) {
    let found = eventually(DEADLINE, async || {
        let status: serde_json::Value =
            serde_json::from_str(&gateway.page("/status").await).unwrap();
        let problem = status["agent"]["problem"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        status["agent"]["connected"] == false && problem.contains(text)
    });

    if found.await.is_err() {
        panic!("{text:?} is not in {}", gateway.page("/status").await);
    }
}

async fn wait_connected(gateway: &TestGateway) {
    let connected = eventually(DEADLINE, async || {
        let status: serde_json::Value =
            serde_json::from_str(&gateway.page("/status").await).unwrap();
        status["agent"]["connected"] == true
    });
    if connected.await.is_err() {
        panic!("not connected: {}", gateway.page("/status").await);
    }
}

#[tokio::test]
async fn gateway_serves_without_tls_agent_after_restart() {
    let pod = Pod::new().await;
    let agent = pod.agent().await;
    let at = address(&agent);
    let gateway = pod.gateway(at).await;
    gateway.ready().await;
    agent
        .report(|report| report.version == "v1" && report.problems.is_empty())
        .await;
    pod.assert_serves(&gateway).await;

    agent.kill().await;
    pod.assert_serves(&gateway).await;
    gateway.stop(Duration::from_secs(5)).await;
    // The container restarts with its data directory, but without the agent and the files from the
    // kubelet.
    std::fs::remove_file(pod.file("token")).unwrap();
    std::fs::remove_file(pod.file("..data")).unwrap();
    let gateway = pod.gateway(at).await;
    gateway.ready().await;
    pod.assert_serves(&gateway).await;
    wait_for_problem(&gateway, "waiting for the agent's CA").await;

    pod.put_ca(pod.pki.ca("west.lab"));
    pod.put_token("good");
    let agent = pod.agent_as(at, pod.pki.identity(AGENT)).await;
    wait_connected(&gateway).await;
    agent.report(|report| report.version == "v1").await;
    let page = gateway.page("/config").await
        + &gateway.page("/status").await
        + &gateway.page("/metrics").await;
    assert!(!page.contains("\"good\""), "the token is visible");
}

#[tokio::test]
async fn gateway_waits_for_ca_file_and_reports_wrong_ca() {
    let pod = Pod::without_files().await;
    pod.put_token("good");
    let agent = pod.agent().await;
    let gateway = pod.gateway(address(&agent)).await;
    wait_for_problem(&gateway, "waiting for the agent's CA: ").await;
    assert!(
        gateway
            .page("/readyz")
            .await
            .contains("waiting for a configuration from the agent")
    );

    // Another CA of the same trust domain, which did not sign the agent's certificate.
    pod.put_ca(&Ca::for_domain("west.lab"));
    wait_for_problem(&gateway, "certificate").await;
    // The CA of another trust domain.
    pod.put_ca(pod.pki.ca("east.lab"));
    wait_for_problem(&gateway, "certificate").await;
    pod.put_ca(pod.pki.ca("west.lab"));
    gateway.ready().await;
    pod.assert_serves(&gateway).await;
}

#[tokio::test]
async fn gateway_trusts_only_agent_of_its_trust_domain() {
    let pod = Pod::new().await;

    // All workloads of the cluster have a certificate of this CA.
    for name in [
        "spiffe://west.lab/isthmus/gateway",
        "spiffe://west.lab/ns/demo/sa/isthmus-agent",
    ] {
        let other = pod
            .agent_as(([127, 0, 0, 1], 0).into(), pod.pki.identity(name))
            .await;
        let gateway = pod.gateway(address(&other)).await;
        wait_for_problem(&gateway, "cannot watch the agent").await;
        assert!(!gateway.process.readiness.is_ready());
        gateway.stop(Duration::from_secs(5)).await;
    }

    // The configured trust domain takes precedence over the one in the file.
    let agent = pod.agent().await;
    let config = Config {
        trust_domain: Some("east.lab".parse().unwrap()),
        ..pod.gateway_config(address(&agent))
    };
    let gateway = TestGateway::start_with_config(&config).await;
    wait_for_problem(&gateway, "contains no CA of east.lab").await;
}

#[tokio::test]
async fn gateway_reconnects_with_rotated_token() {
    let pod = Pod::new().await;
    std::fs::remove_file(pod.file("token")).unwrap();
    let agent = pod.agent().await;
    let gateway = pod.gateway(address(&agent)).await;
    wait_for_problem(&gateway, "token").await;
    pod.put_token("wrong");
    wait_for_problem(&gateway, "the token is not accepted").await;
    pod.put_token("good");
    gateway.ready().await;

    // The kubelet replaces the token before the old one expires.
    pod.put_token("better");
    pod.token.send_replace("better".to_owned());
    agent.report(|report| report.version == "v1").await;
    wait_connected(&gateway).await;
    agent.send_config("v2", &pod.config);
    gateway.wait_applied("v2").await;

    // The token expires without a replacement.
    pod.token.send_replace("best".to_owned());
    wait_for_problem(&gateway, "the token is not accepted").await;
    pod.assert_serves(&gateway).await;
}

#[tokio::test]
async fn replaced_ca_file_takes_effect_immediately() {
    let pod = Pod::new().await;
    let agent = pod.agent().await;
    let at = address(&agent);
    let gateway = pod.gateway(at).await;
    gateway.ready().await;

    let next = Ca::for_domain("west.lab");
    pod.put_ca(&next);
    // The agent still has a certificate of the old CA, so the gateway disconnects.
    wait_for_problem(&gateway, "certificate").await;
    agent.kill().await;
    let renewed = next.identity(AGENT);
    let agent = pod.agent_as(at, renewed).await;
    wait_connected(&gateway).await;
    agent.send_config("v2", &pod.config);
    gateway.wait_applied("v2").await;
}

#[tokio::test]
async fn new_gateway_admits_no_client_and_is_not_ready_before_its_first_list() {
    let mut pod = Pod::new().await;
    let backend = backends::echo().await;
    let import = SocketAddr::new(unused_address(), 18_080);
    let listener = outbound(import.ip(), vec![vec![local(backend.address)]]);
    pod.config
        .egress
        .insert(port("demo/echo", import.port()), listener);

    let agent = pod.agent().await;
    agent.addresses.send_replace(AddressChanges::default());
    let mut config = pod.gateway_config(address(&agent));
    config.limits.handshake_seconds = 1;
    let gateway = TestGateway::start_with_config(&config).await;
    gateway.wait_applied("v1").await;

    let is_served = async || is_echoed(&mut TcpStream::connect(import).await.unwrap()).await;
    assert!(!is_served().await);
    assert!(!gateway.process.readiness.is_ready());

    agent.addresses.send_replace(loopback());
    gateway.ready().await;
    assert!(is_served().await);
}
