//! Chooses the addresses of a lab: ports, loopback blocks and sample backends.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, ensure};
use federation_model::ClusterId;

use crate::binaries::Binaries;
use crate::layout::Layout;
use crate::loopback::LoopbackBlock;
use crate::ports::{PortChoice, Ports};
use crate::samples::samples;
use crate::topology::{
    CLUSTERSET, LabBackend, LabCluster, LabConnectivity, LabEnvoy, LabServer, Topology, Trust,
    router_address,
};
use crate::wan::{LinkMode, WanSpec};

/// The largest lab that one machine can run.
const MAX_SERVERS: usize = 7;
const MAX_CLUSTERS: usize = 10;

/// The requested lab.
#[derive(Debug, Clone)]
pub struct LabSpec {
    /// The number of federation servers; odd.
    pub servers: usize,
    /// The cluster ids, without duplicates.
    pub clusters: Vec<ClusterId>,
    /// Whether to run an Envoy in each cluster.
    pub envoy: bool,
    /// Whether to run and export the sample services. Some have only one exporter, so a drain of
    /// their cluster is rejected.
    pub samples: bool,
    /// Whether each agent is an authoritative name server for global hosts.
    pub global_dns: bool,
    /// Where the CAs of the clusters come from.
    pub trust: Trust,
    /// The simulated links between clusters.
    pub wan: WanSpec,
    /// How those links are simulated.
    pub links: LinkMode,
    /// The clusters without an inbound address.
    pub nat: Vec<ClusterId>,
    /// Whether these clusters are also behind real NAT, which needs links with real packets.
    pub real_nat: bool,
    /// The relays. All other clusters name them.
    pub relays: Vec<ClusterId>,
    /// Further environment variables for the agent and the gateway of a cluster.
    pub environment: BTreeMap<ClusterId, Vec<(String, String)>>,
    /// The same for the servers.
    pub server_environment: Vec<(String, String)>,
    /// Which ports to try first.
    pub ports: PortChoice,
    /// One port for the APIs of all servers and for all gateways, each of which then has its own IP
    /// address. Not with links.
    pub published_port: Option<u16>,
    /// The build to run, for example of another release. `None`: that of this executable.
    pub binaries: Option<Binaries>,
}

impl Default for LabSpec {
    /// Three servers and the clusters east, west and south, without Envoys.
    fn default() -> Self {
        let clusters = ["east", "west", "south"]
            .iter()
            .filter_map(|id| id.parse().ok())
            .collect();
        let trust = Trust::Separate;
        let wan = WanSpec::default();

        Self {
            servers: 3,
            clusters,
            envoy: false,
            samples: true,
            global_dns: false,
            trust,
            wan,
            links: LinkMode::Proxy,
            nat: Vec::new(),
            real_nat: false,
            relays: Vec::new(),
            environment: BTreeMap::new(),
            server_environment: Vec::new(),
            ports: PortChoice::Defaults,
            published_port: None,
            binaries: None,
        }
    }
}

impl LabSpec {
    /// Whether traffic between clusters passes proxies or the router. Real NAT is a part of the
    /// router.
    pub(crate) fn has_links(&self) -> bool {
        !self.wan.is_none() || self.real_nat
    }

    fn validate_paths(&self) -> anyhow::Result<()> {
        for (option, ids) in [("--nat", &self.nat), ("--relay", &self.relays)] {
            for id in ids {
                ensure!(
                    self.clusters.contains(id),
                    "{option} names {id}: add it to --clusters"
                );
            }
        }

        for id in &self.relays {
            ensure!(
                !self.nat.contains(id),
                "the relay {id} needs an inbound address: remove it from --nat"
            );
        }

        ensure!(
            !self.real_nat || self.links != LinkMode::Proxy,
            "real NAT needs links with real packets"
        );
        ensure!(
            self.published_port.is_none() || !self.has_links(),
            "links need one IP address for all daemons"
        );
        Ok(())
    }
}

/// Chooses all addresses. The returned blocks must be kept as long as the lab. `previous` is an
/// earlier lab in the same directory: its backend addresses are reused, because the user's YAML
/// contains them.
pub fn plan(
    spec: &LabSpec,
    layout: &Layout,
    previous: Option<&Topology>,
) -> anyhow::Result<(Topology, Vec<LoopbackBlock>)> {
    ensure!(
        (1..=MAX_SERVERS).contains(&spec.servers) && spec.servers % 2 == 1,
        "--servers must be odd and at most {MAX_SERVERS}, not {}",
        spec.servers
    );

    ensure!(
        (1..=MAX_CLUSTERS).contains(&spec.clusters.len()),
        "--clusters must name 1 to {MAX_CLUSTERS} clusters, not {}",
        spec.clusters.len()
    );

    for (index, id) in spec.clusters.iter().enumerate() {
        ensure!(
            !spec.clusters.iter().take(index).any(|other| other == id),
            "--clusters names {id} twice"
        );
    }

    spec.validate_paths()?;
    let blocks = LoopbackBlock::reserve(spec.clusters.len(), spec.ports)?;
    let first_block = blocks.first().context("the lab has no clusters")?;
    let local = local_address(spec.ports, first_block);
    let mut ports = Ports::new(spec.ports);

    // With simulated links, each server and gateway needs a second port for a proxy, or a second
    // address for the router.
    let mut sites = 0;

    let mut link_proxy = |ports: &mut Ports, real: SocketAddr, proxy_port| match spec.links {
        _ if !spec.has_links() => Ok(None),
        LinkMode::Proxy => ports.pick(local, proxy_port).map(Some),
        LinkMode::Packets | LinkMode::Emulator => {
            sites += 1;
            Ok(Some(
                (router_address(first_block.octet(), sites), real.port()).into(),
            ))
        }
    };

    let mut hosts = 1;
    let mut publish = |address: SocketAddr| {
        hosts += 1;
        let ip = Ipv4Addr::new(127, first_block.octet(), 253, hosts);
        spec.published_port
            .map_or(address, |port| (ip, port).into())
    };

    let mut servers = Vec::new();

    for id in 1..=u16::try_from(spec.servers)? {
        let base = 7400 + 10 * (id - 1);
        let api = publish(ports.pick(local, base)?);
        servers.push(LabServer {
            id: u64::from(id),
            api,
            raft: ports.pick(local, base + 1)?,
            http: ports.pick(local, base + 2)?,
            link_proxy: link_proxy(&mut ports, api, base + 3)?,
        });
    }

    let mut clusters = Vec::new();
    for ((index, id), block) in spec.clusters.iter().enumerate().zip(&blocks) {
        let mut cluster = plan_cluster(&mut ports, layout, local, index, id, block.octet())?;
        cluster.gateway = publish(cluster.gateway);
        cluster.link_proxy = link_proxy(&mut ports, cluster.gateway, shifted(15444, index))?;

        if !spec.nat.is_empty() || !spec.relays.is_empty() {
            cluster.connectivity = Some(LabConnectivity {
                inbound: !spec.nat.contains(id),
                relay: spec.relays.contains(id),
                relays: spec
                    .relays
                    .iter()
                    .filter(|relay| *relay != id)
                    .cloned()
                    .collect(),
                internal: ports.pick(local, shifted(15445, index))?,
            });
        }

        cluster.envoy = if spec.envoy {
            Some(plan_envoy(&mut ports, local, index)?)
        } else {
            None
        };

        cluster.global_dns = spec
            .global_dns
            .then(|| ports.pick(local, shifted(15054, index)))
            .transpose()?;

        cluster.backends =
            match previous.and_then(|previous| previous.clusters.iter().find(|c| &c.id == id)) {
                _ if !spec.samples => Vec::new(),
                Some(earlier) => earlier.backends.clone(),
                None => plan_backends(&mut ports, index, id, block.octet(), &spec.clusters)?,
            };
        clusters.push(cluster);
    }

    Ok((
        Topology {
            clusterset: CLUSTERSET.parse()?,
            trust: spec.trust,
            servers,
            clusters,
        },
        blocks,
    ))
}

/// The address on which the daemons listen.
fn local_address(choice: PortChoice, block: &LoopbackBlock) -> IpAddr {
    match choice {
        PortChoice::Defaults => Ipv4Addr::LOCALHOST.into(),
        PortChoice::Random => block.daemon_address(),
    }
}

/// The default port, plus 100 for each earlier cluster.
fn shifted(base: u16, index: usize) -> u16 {
    let offset = u16::try_from(index).unwrap_or(0).saturating_mul(100);
    base.saturating_add(offset)
}

fn plan_cluster(
    ports: &mut Ports,
    layout: &Layout,
    local: IpAddr,
    index: usize,
    id: &ClusterId,
    octet: u8,
) -> anyhow::Result<LabCluster> {
    Ok(LabCluster {
        id: id.clone(),
        octet,
        manifests: layout.manifests(id.as_str()),
        dns: ports.pick(local, shifted(15053, index))?,
        global_dns: None,
        agent_http: ports.pick(local, shifted(15014, index))?,
        agent_socket: layout.agent_socket(id.as_str()),
        gateway: ports.pick(local, shifted(15443, index))?,
        gateway_http: ports.pick(local, shifted(15020, index))?,
        link_proxy: None,
        connectivity: None,
        envoy: None,
        backends: Vec::new(),
    })
}

fn plan_envoy(ports: &mut Ports, local: IpAddr, index: usize) -> anyhow::Result<LabEnvoy> {
    Ok(LabEnvoy {
        outbound: ports.pick(local, shifted(15001, index))?,
        inbound: (index == 1)
            .then(|| ports.pick(local, shifted(15006, index)))
            .transpose()?,
        admin: ports.pick(local, shifted(15000, index))?,
    })
}

fn plan_backends(
    ports: &mut Ports,
    index: usize,
    id: &ClusterId,
    octet: u8,
    clusters: &[ClusterId],
) -> anyhow::Result<Vec<LabBackend>> {
    let mut backends = Vec::new();

    let mut pod = 0;
    for sample in samples(index, clusters) {
        // All pods of a service use the same port, because an EndpointSlice has one port list.
        let port = ports.pick(LabCluster::pod_address(octet, pod), 8080)?;

        for number in 1..=sample.pods {
            backends.push(LabBackend {
                cluster: id.clone(),
                service: sample.name.to_owned(),
                pod: format!("{}-{number}", sample.name),
                address: (LabCluster::pod_address(octet, pod), port.port()).into(),
            });
            pod = pod.checked_add(1).context("too many sample pods")?;
        }
    }

    Ok(backends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Keep;
    use std::collections::BTreeSet;

    fn layout() -> (tempfile::TempDir, Layout) {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::create(dir.path(), Keep::Yes).unwrap();
        (dir, layout)
    }

    #[test]
    fn all_addresses_are_distinct() {
        let (_dir, layout) = layout();
        let wan = "east-west=80ms".parse().unwrap();
        let spec = LabSpec {
            envoy: true,
            wan,
            ports: PortChoice::Random,
            ..LabSpec::default()
        };

        let (topology, _blocks) = plan(&spec, &layout, None).unwrap();
        let mut all = Vec::new();

        all.extend(
            topology
                .servers
                .iter()
                .flat_map(|s| [s.api, s.raft, s.http, s.link_proxy.unwrap()]),
        );

        for cluster in &topology.clusters {
            all.extend([
                cluster.dns,
                cluster.agent_http,
                cluster.gateway,
                cluster.gateway_http,
            ]);

            all.extend(cluster.link_proxy);
            all.extend(cluster.envoy.iter().flat_map(|e| [e.outbound, e.admin]));
            all.extend(cluster.backends.iter().map(|b| b.address));
        }

        let distinct: BTreeSet<_> = all.iter().collect();
        assert_eq!(distinct.len(), all.len());
    }

    #[test]
    fn invalid_options_are_error() {
        let (_dir, layout) = layout();
        let error = |spec: LabSpec| plan(&spec, &layout, None).unwrap_err().to_string();
        assert!(
            error(LabSpec {
                servers: 2,
                ..LabSpec::default()
            })
            .contains("must be odd")
        );

        assert!(
            error(LabSpec {
                clusters: vec![],
                ..LabSpec::default()
            })
            .contains("1 to 10 clusters")
        );

        let twice = vec!["east".parse().unwrap(), "east".parse().unwrap()];
        assert!(
            error(LabSpec {
                clusters: twice,
                ..LabSpec::default()
            })
            .contains("east twice")
        );

        let only = |id: &str| vec![id.parse().unwrap()];
        assert!(
            error(LabSpec {
                nat: only("north"),
                ..LabSpec::default()
            })
            .contains("--nat names north")
        );

        let hidden_relay = LabSpec {
            nat: only("west"),
            relays: only("west"),
            ..LabSpec::default()
        };
        assert!(error(hidden_relay).contains("needs an inbound address"));
    }

    #[test]
    fn reused_directory_keeps_backend_addresses() {
        let (_dir, layout) = layout();
        let spec = LabSpec {
            ports: PortChoice::Random,
            ..LabSpec::default()
        };
        let (first, blocks) = plan(&spec, &layout, None).unwrap();
        drop(blocks);

        let (second, _blocks) = plan(&spec, &layout, Some(&first)).unwrap();
        assert_eq!(first.clusters[1].backends, second.clusters[1].backends);
    }
}
