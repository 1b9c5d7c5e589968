//! Simulated network links between every two clusters, between each cluster and the federation
//! servers, and with real packets between every two servers. A running lab can slow them down, cut
//! them and heal them.
//!
//! Gateways and servers advertise an address of a TCP proxy or of a packet router. Both run in the
//! lab's own process, which knows the pid of every daemon. Without `--wan` and real NAT there are
//! no links.

mod change;
mod site;
mod spec;
mod transport;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};

use anyhow::{Context, bail, ensure};
use federation_model::ClusterId;
pub use multi_cluster_e2e_packets::check_nat_support;
use serde::{Deserialize, Serialize};

use self::change::Link;
pub use self::change::{LinkChange, LinkState, LinkStatus, QualityChange};
use self::site::{Site, resolve, sorted};
pub use self::spec::WanSpec;
pub use self::transport::LinkMode;
use self::transport::{Transport, direction};
use crate::network::Quality;
use crate::plan::LabSpec;
use crate::process::Supervisor;
use crate::topology::Topology;

/// One direction of an open TCP connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowState {
    /// The sender's site.
    pub from: String,
    /// The sender's port.
    pub from_port: u16,
    /// The receiver's site.
    pub to: String,
    /// The receiver's port.
    pub to_port: u16,
    /// Size of all packets, with headers and retransmissions.
    pub bytes: usize,
}

/// All links of one lab.
#[derive(Debug)]
pub struct Wan {
    sites: Vec<Site>,
    transport: Transport,
    /// By their sorted ends.
    links: Mutex<BTreeMap<[Site; 2], Link>>,
}

impl Wan {
    /// Starts the links of a process lab. Links that `spec` does not name have no delay and no
    /// loss.
    pub(crate) fn open(
        spec: &LabSpec,
        topology: &Topology,
        processes: &Weak<Supervisor>,
    ) -> anyhow::Result<Self> {
        let clusters: Vec<ClusterId> = topology
            .clusters
            .iter()
            .map(|cluster| cluster.id.clone())
            .collect();

        let mut sites = Site::all(&clusters);
        let transport = match spec.links.shaper() {
            None => Transport::start_proxies(&sites, topology, processes)?,
            Some(shaper) => {
                sites.extend(
                    topology
                        .servers
                        .iter()
                        .map(|server| Site::Server(server.name())),
                );
                Transport::route_loopback(&sites, topology, processes, shaper)?
            }
        };

        // The router knows sites by their index, and the clusters come first.
        for (site, cluster) in topology.clusters.iter().enumerate() {
            if spec.real_nat && !cluster.has_inbound() {
                transport
                    .router()?
                    .add_nat(site, cluster.advertised_address().ip())?;
            }
        }

        Self::new(&spec.wan, sites, transport)
    }

    /// Starts the links on a node of the cluster `local` in a kind lab. They affect the packets
    /// that `interface` receives from the `nodes` of other clusters, so each node needs the same
    /// links and changes.
    pub fn open_on_node(
        spec: &WanSpec,
        local: &ClusterId,
        interface: &str,
        nodes: &[(ClusterId, IpAddr)],
    ) -> anyhow::Result<Self> {
        let mut sites: Vec<Site> = nodes
            .iter()
            .map(|(cluster, _)| Site::Cluster(cluster.clone()))
            .collect();
        sites.sort();
        sites.dedup();
        let transport = Transport::route_ingress(&sites, local, interface, nodes)?;
        Self::new(spec, sites, transport)
    }

    fn new(spec: &WanSpec, sites: Vec<Site>, transport: Transport) -> anyhow::Result<Self> {
        let mut links = BTreeMap::new();
        for one in &sites {
            for other in sites.iter().filter(|other| one < *other) {
                ensure!(
                    one.as_str() != other.as_str(),
                    "with --wan no cluster can be named {}, which means federation servers: choose another name",
                    one.as_str()
                );
                if one.has_link_to(other) {
                    links.insert([one.clone(), other.clone()], Link::new(Quality::default()));
                }
            }
        }

        links.extend(
            spec.links(&sites)?
                .into_iter()
                .map(|(ends, quality)| (ends, Link::new(quality))),
        );

        for (ends, link) in &links {
            transport.apply(&sites, ends, link)?;
        }

        Ok(Self {
            sites,
            transport,
            links: Mutex::new(links),
        })
    }

    /// Changes the links between two ends and returns their new states.
    pub fn change(&self, ends: [&str; 2], change: &LinkChange) -> anyhow::Result<Vec<LinkState>> {
        let mut links = self.lock();

        let mut states = Vec::new();
        for [from, to] in resolve(&self.sites, ends)? {
            let ends = sorted([from.clone(), to]);
            let mut link = links
                .get(&ends)
                .context("each resolved link has a state")?
                .clone();
            link.change(change, from);
            self.transport.apply(&self.sites, &ends, &link)?;
            states.push(link.state(&ends));
            links.insert(ends, link);
        }

        Ok(states)
    }

    /// The present state of all links.
    pub fn links(&self) -> Vec<LinkState> {
        self.lock()
            .iter()
            .map(|(ends, link)| link.state(ends))
            .collect()
    }

    /// The open connections between two ends, the busiest direction first. An error without real
    /// packets.
    pub fn connections(&self, ends: [&str; 2]) -> anyhow::Result<Vec<FlowState>> {
        let mut states = Vec::new();
        for [one, other] in resolve(&self.sites, ends)? {
            let link = direction(&self.sites, &one, &other)?;
            for flow in self.transport.router()?.flows(link) {
                let sites = if flow.direction == link {
                    [&one, &other]
                } else {
                    [&other, &one]
                };

                let [from, to] = sites.map(|site| site.as_str().to_owned());
                let [from_port, to_port] = flow.ports;

                states.push(FlowState {
                    from,
                    from_port,
                    to,
                    to_port,
                    bytes: flow.bytes,
                });
            }
        }

        states.sort_by_key(|state| Reverse(state.bytes));
        Ok(states)
    }

    /// Drops all further packets of the open connections between two ends that use `port`. An error
    /// if there is no such connection, or without real packets.
    pub fn kill_connection(&self, ends: [&str; 2], port: u16) -> anyhow::Result<()> {
        let mut found = false;
        for [one, other] in resolve(&self.sites, ends)? {
            found |= self
                .transport
                .router()?
                .kill(direction(&self.sites, &one, &other)?, port);
        }

        if !found {
            bail!(
                "no connection between {} uses port {port}: list them with --connections",
                ends.join(" and ")
            );
        }

        Ok(())
    }

    /// Makes the NAT of a cluster lose its state: it drops all further packets of the open
    /// connections. An error if the cluster is not behind real NAT.
    pub fn flush_nat(&self, cluster: &str) -> anyhow::Result<()> {
        let site = self.sites.iter().position(|site| site.as_str() == cluster);
        let flushed = match (self.transport.router(), site) {
            (Ok(router), Some(site)) => router.flush_nat(site)?,
            _ => false,
        };

        ensure!(
            flushed,
            "{cluster} is not behind real NAT: start the lab as root with `--nat {cluster}`"
        );
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<[Site; 2], Link>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
