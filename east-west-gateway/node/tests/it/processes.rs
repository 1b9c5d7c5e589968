//! From resources to connections, with real node proxies, nftables and an east-west gateway in
//! network namespaces. Requires the binaries of `make programs`. The API server and its token
//! review are fakes, and the pods are bare processes.

mod certificates;
mod databases;
mod evaluator;
mod host;
mod istio_waypoint;
mod late_detection;
mod machine;
mod node_proxy;
mod platforms;
mod sessions;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Instant;

use agent_agent::control::nodes::PodConditions;
use agent_harness::tls_api::{TlsServer, start_with_nodes};
use agent_ir::Clusterset;
use agent_kubernetes::connect::{ClientOptions, connect};
use agent_testkit::clusterset::config;
use agent_testkit::fake_api::FakeApi;
use agent_testkit::resources::{resource, service};
use federation_model::testing::parse;
use federation_testkit::ca::Ca;
use federation_testkit::namespace::{in_namespaces, in_namespaces_with_packet_edits, shell};
use federation_trust::bundle_set::bundle_to_pem;
use serde_json::{Value, json};

use self::host::{Host, NODE};
use super::{Cluster, WEB, policy};

const AGENT: &str = "127.0.0.1:15012";
const AGENT_FOR_MACHINES: &str = "127.0.0.1:15016";
/// The Service of `web`. Without kube-proxy, only a node proxy can resolve this address.
const WEB_SERVICE: &str = "10.96.0.1:80";

/// Runs a test in its own namespaces.
fn isolated(test: impl AsyncFnOnce(Mesh)) {
    in_namespaces(|| run_with_mesh(test));
}

/// Runs a test whose rules a restricted user namespace rejects: the marks on the kubelet's probes,
/// or a very large table.
fn isolated_as_root(test: impl AsyncFnOnce(Mesh)) {
    in_namespaces_with_packet_edits(|| run_with_mesh(test));
}

fn run_with_mesh(test: impl AsyncFnOnce(Mesh)) {
    let run = async {
        shell(&format!(
            "ip link add pods up type bridge; ip address add {NODE}/24 dev pods"
        ));
        // Otherwise, a connection to a Service that no proxy has redirected would wait for its
        // timeout.
        shell("ip route add local 10.96.0.0/16 dev lo");
        test(Mesh::start().await).await;
    };

    tokio::runtime::Runtime::new().unwrap().block_on(run);
}

/// The pods of [`Cluster`] with their two node proxies, and a host outside of the mesh.
struct Mesh {
    web: Host,
    db: Host,
    outsider: Host,
    /// The node proxies of `web` and of `db`.
    proxies: Vec<Child>,
    cluster: Cluster,
    ca: Ca,
    federation: Clusterset,
    agent: TlsServer,
    api: FakeApi,
    directory: tempfile::TempDir,
}

impl Mesh {
    async fn start() -> Self {
        let ca = Ca::new("east");
        let api = FakeApi::start().await;
        let directory = tempfile::tempdir().unwrap();
        let options = ClientOptions {
            kubeconfig: Some(api.kubeconfig(directory.path())),
            context: None,
        };
        let conditions = PodConditions(connect(&options).await.unwrap());

        let mut mesh = Self {
            web: Host::start("web", "10.0.0.1").await,
            db: Host::start("db", "10.0.0.2").await,
            outsider: Host::start("outsider", "10.0.0.9").await,
            proxies: Vec::new(),
            cluster: Cluster::new(service("web", "10.96.0.1", ("tcp", 80), &[parse(WEB)])),
            federation: config([("east", &ca)]),
            agent: start_with_nodes(
                &ca,
                parse(AGENT),
                Some(conditions),
                Some(parse(AGENT_FOR_MACHINES)),
            )
            .await,
            api,
            ca,
            directory,
        };

        mesh.write("ca.pem", &bundle_to_pem(&mesh.ca.bundle()));
        mesh.apply([]);
        mesh.proxies = vec![mesh.start_proxy("a"), mesh.start_proxy("b")];
        mesh.db.wait_until_it_reaches(WEB_SERVICE).await;
        mesh
    }

    /// Publishes the cluster, with these resources added.
    fn apply(&mut self, resources: impl IntoIterator<Item = Value>) {
        self.cluster.resources.extend(resources);
        let sequence = self.agent.api.config.set(self.federation.clone());
        self.agent.mesh.set(
            self.cluster.translate_with(self.federation.clone()),
            sequence,
            Instant::now(),
        );
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// The keys with which a node proxy or a gateway finds the agent.
    fn agent_keys(&self, token: &str) -> String {
        let ca = self.directory.path().join("ca.pem");
        let token = self.write(token, token);
        format!(
            "agent = 'https://{AGENT}'\nagent_ca = '{}'\nagent_token_file = '{}'",
            ca.display(),
            token.display()
        )
    }

    /// The command for a binary of this build, with `config` in the file `name`. `ISTHMUS_NODE`
    /// names the node proxy of another release.
    fn command(&self, binary: &str, name: &str, config: &str) -> Command {
        let binary = match std::env::var_os("ISTHMUS_NODE") {
            Some(other) if binary == "isthmus-node" => PathBuf::from(other),
            _ => Path::new(env!("CARGO_BIN_EXE_isthmus-node")).with_file_name(binary),
        };
        assert!(
            binary.exists(),
            "{} does not exist; run `make programs`",
            binary.display()
        );

        let mut command = Command::new(binary);
        command
            .arg("--config")
            .arg(self.write(name, &format!("http_listen = '127.0.0.1:0'\n{config}")));
        command
    }

    fn start_proxy(&self, node: &str) -> Child {
        self.proxy_command(node, "").spawn().unwrap()
    }

    /// `keys` are added to the table `host.kubernetes`.
    fn proxy_command(&self, node: &str, keys: &str) -> Command {
        let locks = self.directory.path().join(node);
        let agent = self.agent_keys(&format!("node@proxy-{node}"));
        fs::create_dir_all(&locks).unwrap();
        let config = format!(
            "max_connections = 100\n[host.kubernetes]\n{agent}\nlock_dir = '{}'\n{keys}",
            locks.display()
        );
        self.command("isthmus-node", &format!("{node}.toml"), &config)
    }
}

fn kill(process: &mut Child) {
    process.kill().unwrap();
    process.wait().unwrap();
}

fn strict() -> Value {
    resource(
        "PeerAuthentication",
        "all",
        json!({"mtls": {"mode": "STRICT"}}),
    )
}

fn policy_for_account(action: &str, account: &str) -> Value {
    policy(
        action,
        json!({"from": [{"source": {"principals": [format!("east.lab/ns/demo/sa/{account}")]}}]}),
    )
}
