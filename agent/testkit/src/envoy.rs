//! A real Envoy as a child process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use agent_xds::NodeMeta;
use agent_xds::bootstrap::{Bootstrap, XdsProtocol, render};
use federation_kit::grpc::LocalAddr;
use federation_kit::netns::Network;
use federation_testkit::http::http_get;
use federation_testkit::{DEADLINE, cache_directory, eventually, path_variable};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// The path in `ISTHMUS_ENVOY`, or the one where `make envoy` installs Envoy.
pub fn binary() -> PathBuf {
    let path = path_variable("ISTHMUS_ENVOY")
        .unwrap_or_else(|| cache_directory().join("envoy-1.40.2/envoy"));
    assert!(
        path.is_file(),
        "no Envoy at {}: run `make envoy`, or set ISTHMUS_ENVOY",
        path.display()
    );
    path
}

/// The address at which an Envoy with this directory expects its xDS server.
pub fn socket(dir: &TempDir) -> LocalAddr {
    LocalAddr::Unix(dir.path().join("agent.sock"))
}

/// Writes the bootstrap of an Envoy for the xDS server at the [`socket`] in `dir`, and returns its
/// path.
fn write_bootstrap(
    edit: impl FnOnce(&mut Value),
    dir: &TempDir,
    node: &str,
    protocol: XdsProtocol,
    meta: NodeMeta,
) -> PathBuf {
    let bootstrap = Bootstrap {
        node_id: node.to_owned(),
        node_cluster: "east".to_owned(),
        meta,
        admin: "127.0.0.1:0".parse().unwrap(),
        agent: socket(dir),
        protocol,
    };

    let mut bootstrap: Value = render(&bootstrap).parse().unwrap();
    edit(&mut bootstrap);
    let path = dir.path().join(format!("{node}.json").replace('/', "-"));
    std::fs::write(&path, bootstrap.to_string()).unwrap();
    path
}

/// Envoy writes its admin address and its access log to files beside the bootstrap.
fn command(bootstrap: &Path) -> Command {
    let mut command = Command::new(binary());
    command
        .arg("-c")
        .arg(bootstrap)
        .arg("--admin-address-path")
        .arg(bootstrap.with_extension("admin"))
        .args(["--concurrency", "1", "--log-level", "warning"])
        .args([
            "--reject-unknown-dynamic-fields",
            "--file-flush-interval-msec",
            "100",
        ])
        // It warns about parts of the API that are work in progress.
        .args(["--component-log-level", "misc:error"])
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(bootstrap.with_extension("log")).unwrap())
        .kill_on_drop(true);

    command
}

/// A running Envoy. It is killed when dropped.
pub struct Envoy {
    pub node: String,
    admin: SocketAddr,
    log: PathBuf,
    child: Child,
}

impl Envoy {
    /// Starts an Envoy for the xDS server at the [`socket`] in `dir`.
    pub async fn spawn(
        edit: impl FnOnce(&mut Value),
        dir: &TempDir,
        node: &str,
        protocol: XdsProtocol,
        meta: NodeMeta,
    ) -> Self {
        Self::run(node, write_bootstrap(edit, dir, node, protocol, meta)).await
    }

    /// Starts the Envoy of a pod with its own network. It closes the connections of old listeners
    /// at once.
    ///
    /// Its worker forwards `admin` to the admin interface. So a response also shows that the worker
    /// has all earlier updates.
    pub fn spawn_in_pod(
        network: &Network,
        admin: SocketAddr,
        dir: &TempDir,
        node: &str,
        meta: NodeMeta,
    ) -> Self {
        let address =
            |ip: &str, port: u16| json!({"socket_address": {"address": ip, "port_value": port}});

        let edit = |bootstrap: &mut Value| {
            let inner = address("127.0.0.1", 15_000);
            let outer = address(&admin.ip().to_string(), admin.port());
            let kind = "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
            let proxy = json!({"@type": kind, "stat_prefix": "admin", "cluster": "admin"});
            let chain = json!({"filters": [{"name": "envoy.filters.network.tcp_proxy", "typed_config": proxy}]});
            let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": inner}}]}]);
            let cluster = json!({"name": "admin", "load_assignment": {"cluster_name": "admin", "endpoints": endpoints}});
            let resources = &mut bootstrap["static_resources"];
            resources["listeners"] =
                json!([{"name": "admin", "address": outer, "filter_chains": [chain]}]);
            resources["clusters"].as_array_mut().unwrap().push(cluster);
            bootstrap["admin"]["address"] = inner;
            bootstrap["stats_sinks"] = json!([]);
        };

        let bootstrap = write_bootstrap(edit, dir, node, XdsProtocol::Delta, meta);
        let mut envoy = command(&bootstrap);
        envoy.args(["--disable-hot-restart", "--drain-time-s", "0"]);

        let child = network.enter(|| envoy.spawn()).unwrap();
        Self {
            node: node.to_owned(),
            admin,
            log: bootstrap.with_extension("log"),
            child,
        }
    }

    /// Replaces it with a new Envoy with a changed bootstrap, as when its pod is replaced. It does
    /// not wait for the agent.
    pub async fn restart(&mut self, edit: impl FnOnce(&mut Value)) {
        self.child.kill().await.unwrap();
        let path = self.log.with_extension("json");
        let mut bootstrap: Value = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        edit(&mut bootstrap);
        std::fs::write(&path, bootstrap.to_string()).unwrap();
        std::fs::remove_file(path.with_extension("admin")).unwrap();
        *self = Self::run(&self.node, path).await;
    }

    async fn run(node: &str, bootstrap: PathBuf) -> Self {
        let file = |extension| bootstrap.with_extension(extension);
        let child = command(&bootstrap)
            .args(["--use-dynamic-base-id", "--drain-time-s", "1"])
            .spawn()
            .unwrap();

        let admin = eventually(DEADLINE, async || {
            std::fs::read_to_string(file("admin"))
                .ok()?
                .trim()
                .parse()
                .ok()
        });

        let admin = admin.await.expect("Envoy writes its admin address");
        Self {
            node: node.to_owned(),
            admin,
            log: file("log"),
            child,
        }
    }

    /// Whether the readiness probe of its pod would succeed.
    pub async fn is_ready(&self) -> bool {
        http_get(self.admin, "admin", "/ready").await.unwrap().0 == 200
    }

    /// Whether it responds, and no cluster, listener or filter chain is warming or draining.
    pub async fn is_settled(&self) -> bool {
        let path = "/stats?filter=^(cluster|listener)_manager.*(warming|draining)";
        let Ok((200, body)) = http_get(self.admin, "admin", path).await else {
            return false;
        };
        body.lines()
            .filter_map(|line| line.split_once(": "))
            .all(|(_, count)| count == "0")
    }

    pub fn inotify_instances(&self) -> usize {
        let files = std::fs::read_dir(format!("/proc/{}/fd", self.child.id().unwrap())).unwrap();
        let targets = files.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
        targets
            .filter(|target| target.ends_with("anon_inode:inotify"))
            .count()
    }

    /// Sends a signal, such as `STOP`.
    pub fn signal(&self, name: &str) {
        let process = self.child.id().unwrap();
        federation_testkit::namespace::shell(&format!("kill -{name} {process}"));
    }

    /// Returns when its ports are free.
    pub async fn stop(mut self) {
        self.child.kill().await.unwrap();
    }

    /// What it has logged about requests, as lines of JSON.
    pub fn requests(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(&self.log).unwrap();
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    /// A part of its configuration, as `isthmus proxy config` prints it.
    pub async fn config_dump(&self, resource: &str) -> String {
        let path = format!("/config_dump?resource={resource}");
        http_get(self.admin, "admin", &path).await.unwrap().1
    }

    /// The counters and gauges whose names match a regular expression.
    pub async fn stats(&self, filter: &str) -> BTreeMap<String, u64> {
        let (status, body) = http_get(self.admin, "admin", &format!("/stats?filter={filter}"))
            .await
            .unwrap();
        assert_eq!(status, 200, "{body}");
        let stats = body.lines().filter_map(|line| line.split_once(": "));
        stats
            .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
            .collect()
    }

    /// The value of a statistic; `None` if it does not exist.
    pub async fn stat(&self, name: &str) -> Option<u64> {
        self.stats(&format!("^{}$", name.replace('.', "\\.")))
            .await
            .remove(name)
    }

    /// Waits until a statistic has this value.
    pub async fn wait_stat(&self, name: &str, value: u64) {
        let waited = eventually(DEADLINE, async || self.stat(name).await == Some(value)).await;
        assert!(
            waited.is_ok(),
            "{name} is {:?}, expected {value}",
            self.stat(name).await
        );
    }

    /// Asserts that Envoy rejected no update and received all resources in time.
    pub async fn assert_no_rejections(&self) {
        let mut stats = self.stats("(update_rejected|init_fetch_timeout)").await;
        assert!(!stats.is_empty());
        stats.retain(|_, count| *count > 0);
        assert!(stats.is_empty(), "{stats:?}");
    }

    /// Waits until this number of listeners is active and nothing is warming.
    pub async fn wait_ready(&self, listeners: u64) {
        self.wait_stat("listener_manager.total_listeners_active", listeners)
            .await;
        self.wait_stat("listener_manager.total_listeners_warming", 0)
            .await;
        self.wait_stat("cluster_manager.warming_clusters", 0).await;
        self.wait_stat("server.live", 1).await;
    }
}
