//! The running topology: a network namespace for each host, with the capture rules and the Envoy of
//! a pod, and the xDS server.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use agent_inject::bootstrap::METRICS_PORT;
use agent_inject::capture;
use agent_inject::options::PodOptions;
use agent_testkit::envoy::Envoy;
use agent_testkit::resources::Resources;
use agent_translate::{MeshSettings, Translator};
use agent_xds::{NodeMeta, NodeStatus};
use anyhow::{Result, anyhow, bail};
use federation_kit::netns::Network;
use federation_testkit::namespace::shell;
use federation_testkit::{DEADLINE, eventually};
use serde_json::Value;
use tokio::process::{Child, Command};

use super::case::Case;
use super::credentials::Credentials;
use super::server::{Log, Server};
use super::topology::{Host, Proxy, Topology};
use crate::support::mesh::Mesh;

const ENVOY_UID: u32 = 1_337;
/// The `SO_MARK` of the sockets of applications that connect.
pub const CLIENT_MARK: u32 = 1;

/// All hosts are on one bridge. The bridge refuses connections to the ranges of Services and
/// ServiceEntries, so that they do not time out.
const BRIDGE: &str = "
ip link add pods up type bridge
ip address add 10.0.0.254/32 dev pods
ip route add default dev pods
for range in 10.96.0.0/16 192.0.2.0/24 240.0.0.0/5; do ip route add local $range dev lo; done";

pub struct Cluster {
    pub topology: Topology,
    pub credentials: Credentials,
    /// By host.
    pub networks: BTreeMap<String, Network>,
    pub log: Log,
    /// By host.
    envoys: BTreeMap<String, Envoy>,
    mesh: Mesh,
    /// The patch for the settings of the translator; `None` before the first case.
    settings: Option<Option<Value>>,
    sequence: u64,
    /// They keep the network namespaces.
    _processes: Vec<Child>,
}

impl Cluster {
    /// Must run in network and mount namespaces of its own.
    pub async fn start(topology: Topology) -> Self {
        let mesh = Mesh::start().await;
        let credentials = Credentials::new(&mesh.east);
        let log = Log::default();
        let machines = topology
            .hosts
            .iter()
            .filter(|(_, host)| host.namespace.is_none());

        let names: Vec<_> = machines
            .map(|(name, host)| format!("{} {name}.example.com\n", host.addresses[0]))
            .collect();
        let files = [
            ("hosts", names.concat() + "127.0.0.1 localhost\n"),
            ("resolv.conf", "nameserver 127.0.0.1\n".to_owned()),
        ];

        for (name, content) in files {
            let path = mesh.agent.dir.path().join(name);
            std::fs::write(&path, content).unwrap();
            shell(&format!("mount --bind {} /etc/{name}", path.display()));
        }

        shell(BRIDGE);
        let mut networks = BTreeMap::new();

        let mut processes = Vec::new();
        for (name, host) in &topology.hosts {
            let (network, process) = create_network(host).await;
            if host.proxy != Some(Proxy::Gateway) {
                Server::new(name, &log, &credentials).start(&network);
            }
            networks.insert(name.clone(), network);
            processes.push(process);
        }

        let envoys = BTreeMap::new();
        Self {
            topology,
            credentials,
            networks,
            log,
            envoys,
            mesh,
            settings: None,
            sequence: 0,
            _processes: processes,
        }
    }

    /// Replaces all resources, and waits until no Envoy uses the previous configuration.
    pub async fn apply(
        &mut self,
        case: &Case,
        resources: &[Value],
        settings: MeshSettings,
    ) -> Result<()> {
        if self.settings.as_ref() != Some(&case.settings) {
            self.mesh.translator = Translator::new(settings);
            self.settings = Some(case.settings.clone());
        }

        let before = self.mesh.agent.status.nodes();
        let decoded = self.decode(resources)?;
        let translation = decoded.translate(&mut self.mesh.translator, self.mesh.gateways.clone());
        self.sequence += 1;
        self.mesh
            .sender
            .set(Arc::clone(&translation.ir), self.sequence, Instant::now());
        self.start_envoys(case);

        for envoy in self.envoys.values() {
            let rejected = before.get(&envoy.node).map_or(0, |status| status.rejected);
            if let Some(problem) = self.wait_applied(envoy, rejected).await.problem() {
                bail!(
                    "the Envoy of {} rejects its configuration: {problem}",
                    envoy.node
                );
            }
        }

        Ok(())
    }

    fn decode(&self, resources: &[Value]) -> Result<Resources> {
        let derived = [
            self.credentials.secrets(),
            self.topology.derived_resources(resources),
        ]
        .concat();

        let decoded = catch_unwind(AssertUnwindSafe(|| {
            Resources::decode(derived.iter().chain(resources))
        }));
        let mut all = decoded
            .map_err(|panic| anyhow!("invalid resource: {:?}", panic.downcast_ref::<String>()))?;

        for (key, pod) in std::mem::take(&mut all.mesh.pods) {
            let has_sidecar =
                self.topology.hosts[&key.name.to_string()].proxy == Some(Proxy::Sidecar);
            let pods = if has_sidecar {
                &mut all.mesh.pods
            } else {
                &mut all.mesh.pods_without_sidecar
            };
            pods.insert(key, pod);
        }

        Ok(all)
    }

    fn start_envoys(&mut self, case: &Case) {
        for (name, host) in &self.topology.hosts {
            let (Some(proxy), Some(namespace)) = (host.proxy, &host.namespace) else {
                continue;
            };

            let is_used = match proxy {
                Proxy::Sidecar => case
                    .requests
                    .iter()
                    .any(|request| request.sender() == name.as_str()),
                Proxy::Gateway => case
                    .resources
                    .iter()
                    .any(|resource| resource["kind"] == "Gateway"),
            };

            if self.envoys.contains_key(name) || (host.on_demand && !is_used) {
                continue;
            }

            let meta = NodeMeta {
                pod_ips: Some(host.addresses[0].to_string()),
                gateway: proxy == Proxy::Gateway,
                namespace: namespace.parse().ok(),
                service_account: Some(host.account().to_owned()),
                ..NodeMeta::default()
            };

            // The capture rules leave this port alone.
            let admin = (host.addresses[0], METRICS_PORT).into();
            let node = format!("{namespace}/{name}");

            let envoy = Envoy::spawn_in_pod(
                &self.networks[name],
                admin,
                &self.mesh.agent.dir,
                &node,
                meta,
            );
            self.envoys.insert(name.clone(), envoy);
        }
    }

    /// Waits until an Envoy uses only the last configuration, or has rejected more than `rejected`
    /// responses.
    async fn wait_applied(&self, envoy: &Envoy, rejected: u64) -> NodeStatus {
        let status = || {
            self.mesh
                .agent
                .status
                .nodes()
                .remove(&envoy.node)
                .unwrap_or_default()
        };

        let is_applied = || {
            let status = status();
            status.synced && status.applied_sequence == self.sequence
        };

        let is_done = async || {
            let last = status();
            // A cluster or a listener that Envoy has accepted can make it request more resources.
            (last.rejected > rejected && last.problem().is_some())
                || (is_applied() && envoy.is_settled().await && is_applied())
        };

        let waited = eventually(DEADLINE, is_done).await;
        assert!(
            waited.is_ok(),
            "{} does not apply its configuration: {:?}",
            envoy.node,
            status()
        );

        status()
    }
}

async fn create_network(host: &Host) -> (Network, Child) {
    let process = Command::new("unshare")
        .args(["--net", "sleep", "infinity"])
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let pid = process.id().unwrap();
    let has_namespace =
        async || std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap() == "sleep\n";
    eventually(DEADLINE, has_namespace).await.unwrap();

    let network = Network::at(format!("/proc/{pid}/ns/net").into()).unwrap();
    shell(&format!(
        "ip link add name to-{pid} up master pods type veth peer eth0 netns {pid}"
    ));

    let addresses: Vec<_> = host
        .addresses
        .iter()
        .map(|address| format!("address add {address}/32 dev eth0"))
        .collect();

    let script = format!(
        "ip -batch - <<END\nlink set lo up\nlink set eth0 up\n{}\nroute add default dev eth0\nEND",
        addresses.join("\n")
    );
    network.enter(|| Ok(shell(&script))).unwrap();

    if host.proxy == Some(Proxy::Sidecar) {
        let options = PodOptions::parse(&BTreeMap::new()).unwrap();
        // A user namespace has only one user. So the clients mark their sockets, and all other
        // sockets are Envoy's.
        let is_envoy = format!("meta mark != {CLIENT_MARK}");
        let rules = capture::rules(&options, ENVOY_UID)
            .replace(&format!("meta skuid {ENVOY_UID}"), &is_envoy);
        network.nft(&rules).unwrap();
    }

    (network, process)
}
