//! A federation with one server and two Kubernetes clusters, each with an API server and an agent.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use federation_client::AdminClient;
use multi_cluster_e2e_kube::proxy::Proxy;
use multi_cluster_e2e_kube::{ApiServer, Options, crds, kubeconfig};
use multi_cluster_e2e_lab::admin;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::ca::{self, write_secret};
use multi_cluster_e2e_lab::layout::{Layout, create_private_dir};
use multi_cluster_e2e_lab::loopback::LoopbackBlock;
use multi_cluster_e2e_lab::observe::Observer;
use multi_cluster_e2e_lab::plan::{LabSpec, plan};
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::process::reaper::Reaper;
use multi_cluster_e2e_lab::process::{ProcessSpec, Supervisor};
use multi_cluster_e2e_lab::render::agent::agent_toml;
use multi_cluster_e2e_lab::render::server::server_toml;
use multi_cluster_e2e_lab::topology::{Topology, VIP_RANGE_V4};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::Value;

use super::cluster::{KubeCluster, SYSTEM, prepare};

/// Maximum time to wait for a condition. Two API servers on a busy machine are slow.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// Namespace of the test objects.
pub(crate) const DEMO: &str = "demo";
/// File in which an agent saves its last known good view.
const VIEW: &str = "view.lkg";
/// VIP range. Kubernetes rejects the loopback range that labs use.
const VIPS: &str = "247.240.0.0/16";

/// Which clusters have the CRDs at the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crds {
    /// Both, as the chart installs them.
    Installed,
    /// Only `east`.
    MissingInWest,
}

/// A running federation. [`Self::stop`] or dropping it ends all processes.
pub(crate) struct KubeFederation {
    supervisor: Supervisor,
    layout: Layout,
    topology: Topology,
    binaries: Binaries,
    observer: Observer,
    east: KubeCluster,
    west: KubeCluster,
    _blocks: Vec<LoopbackBlock>,
}

impl KubeFederation {
    /// Starts everything. Both agents have joined, and both clusters have the namespace [`DEMO`].
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let federation = Self::without_agents(Crds::Installed).await?;
        federation.start_agents().await?;
        Ok(federation)
    }

    /// Starts everything except the agents, whose configuration and join tokens are ready.
    pub(crate) async fn without_agents(crds: Crds) -> anyhow::Result<Self> {
        let options = Options::cluster().with_user("agent");
        let (east, west) =
            tokio::try_join!(ApiServer::start(options.clone()), ApiServer::start(options))?;
        east.install_crds(&crds::ours()?).await?;

        if crds == Crds::Installed {
            west.install_crds(&crds::ours()?).await?;
        }

        let layout = Layout::temporary()?;
        let clusters = ["east", "west"]
            .iter()
            .map(|id| id.parse())
            .collect::<Result<Vec<_>, _>>()?;

        let spec = LabSpec {
            servers: 1,
            clusters,
            ports: PortChoice::Random,
            ..LabSpec::default()
        };

        let (topology, blocks) = plan(&spec, &layout, None)?;
        let binaries = Binaries::locate()?;
        let supervisor = Supervisor::new(Reaper::start(&binaries.program("isthmus-lab")?)?);
        layout
            .removed_at_end()
            .into_iter()
            .for_each(|path| supervisor.remove_on_death(path));
        create_private_dir(&layout.root().join("logs"))?;
        ca::create(&layout, &topology.clusterset)?;

        let [east_lab, west_lab] = [0, 1].map(|index| topology.clusters[index].clone());
        let federation = Self {
            supervisor,
            layout,
            topology,
            binaries,
            observer: Observer::new()?,
            east: KubeCluster::new(east, east_lab, "10.1.0.1".parse()?).await?,
            west: KubeCluster::new(west, west_lab, "10.2.0.1".parse()?).await?,
            _blocks: blocks,
        };

        federation.start_server().await?;
        for cluster in [&federation.east, &federation.west] {
            prepare(&cluster.objects).await?;
            federation.write_agent_config(cluster).await?;
        }

        Ok(federation)
    }

    /// Starts both agents and waits until they are ready.
    pub(crate) async fn start_agents(&self) -> anyhow::Result<()> {
        for cluster in [&self.east, &self.west] {
            self.launch_agent(cluster)?;
        }
        for cluster in [&self.east, &self.west] {
            self.wait_ready(&cluster.lab.agent_name(), cluster.lab.agent_http)
                .await?;
        }
        Ok(())
    }

    /// The cluster that exports in most tests.
    pub(crate) fn west(&self) -> &KubeCluster {
        &self.west
    }

    /// The cluster that imports in most tests.
    pub(crate) fn east(&self) -> &KubeCluster {
        &self.east
    }

    /// Starts one agent for the first time.
    pub(crate) fn launch_agent(&self, cluster: &KubeCluster) -> anyhow::Result<()> {
        self.launch(
            &cluster.lab.agent_name(),
            "isthmus-agent",
            self.agent_config(cluster),
        )
    }

    /// Starts a replica of an agent with an empty data directory, as in a new pod. Returns its
    /// admin address.
    pub(crate) fn launch_replica(
        &self,
        cluster: &KubeCluster,
        name: &str,
    ) -> anyhow::Result<SocketAddr> {
        let http = Ports::new(PortChoice::Random).pick(cluster.lab.dns.ip(), 0)?;
        let directory = self.layout.root().join(name);
        create_private_dir(&directory)?;
        let mut config: toml::Table =
            std::fs::read_to_string(self.agent_config(cluster))?.parse()?;
        config["data_dir"] = directory.display().to_string().into();

        for (table, listen) in [
            ("local", "127.0.0.1:0".to_owned()),
            ("dns", "127.0.0.1:0".to_owned()),
            ("http", http.to_string()),
        ] {
            config[table]["listen"] = listen.into();
        }

        let text = format!(
            "{}\n[replicas]\nname = '{name}'\nlisten = '127.0.0.1:0'\n",
            toml::to_string(&config)?
        );
        write_secret(&directory.join("agent.toml"), &text)?;
        self.launch(name, "isthmus-agent", directory.join("agent.toml"))?;
        Ok(http)
    }

    /// Stops a process, with SIGKILL if `hard` is set.
    pub(crate) async fn stop_process(&self, name: &str, hard: bool) -> anyhow::Result<()> {
        self.supervisor.stop(name, hard).await
    }

    /// The client of an operator.
    pub(crate) fn operator(&self) -> anyhow::Result<AdminClient> {
        admin::connect(&self.layout.admin(), &self.topology.api_addresses())
    }

    /// Runs `isthmus-agent check` and returns its steps, one JSON object each.
    pub(crate) async fn check_agent(&self, cluster: &KubeCluster) -> anyhow::Result<Vec<Value>> {
        let mut command = tokio::process::Command::new(self.binaries.program("isthmus-agent")?);
        command
            .args(["check", "--output", "json", "--config"])
            .arg(self.agent_config(cluster));

        // The connection to the API server must ignore it.
        command.env("HTTPS_PROXY", "http://127.0.0.1:1");

        let output = command.kill_on_drop(true).output().await?;
        let lines = String::from_utf8(output.stdout)?;
        lines
            .lines()
            .map(|line| Ok(serde_json::from_str(line)?))
            .collect()
    }

    /// Starts a proxy before the API server, for the agents that are launched afterwards.
    pub(crate) async fn insert_proxy(&self, cluster: &KubeCluster) -> anyhow::Result<Proxy> {
        let proxy = Proxy::start(cluster.api.address()).await?;
        let path = self
            .layout
            .root()
            .join(format!("{}.kubeconfig", proxy.address()));
        write_secret(
            &path,
            &kubeconfig::text(proxy.address(), cluster.api.ca(), "agent"),
        )?;

        let mut config: toml::Table =
            std::fs::read_to_string(self.agent_config(cluster))?.parse()?;
        config["source"]["kubernetes"]["kubeconfig"] = path.display().to_string().into();
        std::fs::write(self.agent_config(cluster), toml::to_string(&config)?)?;
        Ok(proxy)
    }

    /// Waits until the JSON output of `isthmus check` matches.
    pub(crate) async fn wait_check(
        &self,
        what: &str,
        matches: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let server = self.topology.api_addresses()[0].to_string();
        let identity = self.layout.admin().display().to_string();

        // Each attempt starts a process.
        let ticks = tokio::sync::Mutex::new(tokio::time::interval(Duration::from_millis(500)));

        let check = || async {
            ticks.lock().await.tick().await;

            let args = [
                "--servers",
                &server,
                "--identity",
                &identity,
                "-o",
                "json",
                "check",
            ];

            let output = multi_cluster_e2e_scenarios::run("isthmus", &args).await?;
            let is_met = output.stdout.contains("problems") && matches(&output.stdout);

            Ok(if is_met {
                Condition::Met(())
            } else {
                Condition::NotMet(output.to_string())
            })
        };

        wait_until(what, TIMEOUT, check).await.map(drop)
    }

    pub(crate) async fn kill_agent(&self, cluster: &KubeCluster) -> anyhow::Result<()> {
        self.supervisor.stop(&cluster.lab.agent_name(), true).await
    }

    /// Starts an agent that was killed.
    pub(crate) fn start_agent(&self, cluster: &KubeCluster) -> anyhow::Result<()> {
        self.supervisor.start(&cluster.lab.agent_name()).map(drop)
    }

    /// Kills the federation server.
    pub(crate) async fn kill_server(&self) -> anyhow::Result<()> {
        self.supervisor
            .stop(&self.topology.servers[0].name(), true)
            .await
    }

    /// Waits until a file in an agent's data directory contains `text`. `view.lkg` has the agent's
    /// view of the federation, `objects.snapshot` the objects of its own cluster. The agent saves
    /// each at most once a second.
    pub(crate) async fn wait_saved(
        &self,
        cluster: &KubeCluster,
        file: &str,
        text: &str,
    ) -> anyhow::Result<()> {
        let file = self.data_dir(cluster).join(file);
        let check = || async {
            let bytes = std::fs::read(&file).unwrap_or_default();
            let has = bytes
                .windows(text.len())
                .any(|window| window == text.as_bytes());

            Ok(if has {
                Condition::Met(())
            } else {
                Condition::NotMet(format!("{} bytes without {text}", bytes.len()))
            })
        };

        wait_until(&format!("the agent to save {text}"), TIMEOUT, check)
            .await
            .map(drop)
    }

    /// Reads the last known good view of an agent, once it contains the agent's own cluster.
    pub(crate) async fn saved_view(&self, cluster: &KubeCluster) -> anyhow::Result<Vec<u8>> {
        self.wait_saved(cluster, VIEW, cluster.lab.id.as_str())
            .await?;
        Ok(std::fs::read(self.data_dir(cluster).join(VIEW))?)
    }

    /// Replaces the last known good view of a stopped agent.
    pub(crate) fn replace_saved_view(
        &self,
        cluster: &KubeCluster,
        view: &[u8],
    ) -> anyhow::Result<()> {
        Ok(std::fs::write(self.data_dir(cluster).join(VIEW), view)?)
    }

    /// Waits until `find` returns `true` or a value for the `/status` of an agent, and returns the
    /// value.
    pub(crate) async fn wait_status<C: federation_testkit::Condition>(
        &self,
        cluster: &KubeCluster,
        what: &str,
        find: impl Fn(&Value) -> C,
    ) -> anyhow::Result<C::Value> {
        self.wait_status_of(
            (&cluster.lab.agent_name(), cluster.lab.agent_http),
            what,
            find,
        )
        .await
    }

    /// The same for a process with its admin address.
    pub(crate) async fn wait_status_of<C: federation_testkit::Condition>(
        &self,
        (name, http): (&str, SocketAddr),
        what: &str,
        find: impl Fn(&Value) -> C,
    ) -> anyhow::Result<C::Value> {
        let check = || async {
            Ok(match self.observer.status(http).await {
                Ok(status) => find(&status)
                    .value()
                    .map_or_else(|| Condition::NotMet(status.to_string()), Condition::Met),
                Err(error) => Condition::NotMet(format!("{error:#}")),
            })
        };

        let waited = wait_until(what, TIMEOUT, check).await;
        waited
            .map(|(seen, _)| seen)
            .map_err(|error| self.with_log_tail(error, name))
    }

    /// Waits until a daemon is ready.
    pub(crate) async fn wait_ready(&self, name: &str, http: SocketAddr) -> anyhow::Result<()> {
        let check = || async { Ok(Condition::from_result(self.observer.ready(http).await)) };
        let waited = wait_until(&format!("{name} to be ready"), TIMEOUT, check).await;
        waited
            .map(drop)
            .map_err(|error| self.with_log_tail(error, name))
    }

    fn data_dir(&self, cluster: &KubeCluster) -> PathBuf {
        self.layout.cluster(cluster.lab.id.as_str()).join("data")
    }

    /// Path of an agent's configuration.
    pub(crate) fn agent_config(&self, cluster: &KubeCluster) -> PathBuf {
        self.layout
            .cluster(cluster.lab.id.as_str())
            .join("agent.toml")
    }

    /// Adds the last log lines of a process to an error.
    pub(crate) fn with_log_tail(&self, error: anyhow::Error, name: &str) -> anyhow::Error {
        let text = std::fs::read_to_string(self.layout.log(name)).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let tail = lines
            .get(lines.len().saturating_sub(12)..)
            .unwrap_or_default()
            .join("\n");
        error.context(format!("last log lines of {name}:\n{tail}"))
    }

    /// Stops all processes and removes their files.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.supervisor.stop_all().await;
        self.supervisor.dismiss_reaper().await;
        self.layout
            .removed_at_end()
            .iter()
            .for_each(|path| drop(std::fs::remove_dir_all(path)));
        tokio::join!(self.east.api.stop(), self.west.api.stop());
        Ok(())
    }

    fn launch(&self, name: &str, program: &str, config: PathBuf) -> anyhow::Result<()> {
        let args = vec![OsString::from("--config"), config.into()];
        let program = self.binaries.program(program)?;
        let log = self.layout.log(name);

        self.supervisor
            .launch(ProcessSpec {
                name: name.to_owned(),
                program,
                args,
                log,
            })
            .map(drop)
    }

    async fn start_server(&self) -> anyhow::Result<()> {
        let server = &self.topology.servers[0];
        let dir = self.layout.server(server.id);
        create_private_dir(&dir)?;
        let config = server_toml(&self.layout, &self.topology, server)?.replace(VIP_RANGE_V4, VIPS);
        write_secret(&dir.join("server.toml"), &config)?;
        self.launch(&server.name(), "isthmus-server", dir.join("server.toml"))?;
        self.wait_ready(&server.name(), server.http).await
    }

    /// Writes the configuration of a lab's agent, with the API server as source, and a join token.
    async fn write_agent_config(&self, cluster: &KubeCluster) -> anyhow::Result<()> {
        let id = &cluster.lab.id;
        let directory = self.layout.cluster(id.as_str());
        create_private_dir(&directory)?;

        let token = self.operator()?.create_token(id, 600).await?.token;
        write_secret(&directory.join("join-token"), &token)?;
        let mut config: toml::Table =
            agent_toml(&self.layout, &self.topology, &cluster.lab, Vec::new())?.parse()?;
        config.remove("vip_view");

        let kubeconfig = cluster.api.kubeconfig("agent")?.display().to_string();
        let settings = [
            ("kubeconfig".to_owned(), kubeconfig.into()),
            ("namespace".to_owned(), SYSTEM.into()),
        ];

        let source = [(
            "kubernetes".to_owned(),
            toml::Table::from_iter(settings).into(),
        )];
        config.insert("source".to_owned(), toml::Table::from_iter(source).into());

        // Kubernetes rejects loopback addresses in endpoints. No client connects here, because
        // there are no pods.
        let gateway = format!("{}:15443", cluster.gateway);
        let gateways = config
            .get_mut("gateways")
            .and_then(|g| g.get_mut(0))
            .context("no gateway")?;
        gateways["address"] = gateway.into();
        write_secret(&self.agent_config(cluster), &toml::to_string(&config)?)
    }
}
