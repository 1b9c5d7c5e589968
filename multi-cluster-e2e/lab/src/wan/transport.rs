//! What carries the traffic of links: TCP proxies, or a router for real packets.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use anyhow::{Context, bail};
use federation_model::ClusterId;
use multi_cluster_e2e_packets::{Attachment, Direction, Fault, Router, Shaper, check_support};

use super::change::{Link, LinkStatus};
use super::site::Site;
use crate::network::{ClientLookup, Network, Traffic};
use crate::process::Supervisor;
use crate::process::socket_owner::{SocketOwner, socket_owner};
use crate::topology::{Topology, router_address};

const NEEDS_PACKETS: &str =
    "this needs links with real packets: start the lab as root with `--links packets`";

/// How a lab simulates its links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LinkMode {
    /// TCP proxies, which turn packet loss into delay. Needs no root.
    Proxy,
    /// Real packets, through netem if the kernel has it, and otherwise through the lab's emulator.
    /// Needs root.
    Packets,
    /// Real packets, always through the lab's emulator. Needs root.
    Emulator,
}

impl LinkMode {
    /// Real packets if this process may route them, and otherwise proxies.
    pub fn detect() -> Self {
        if check_support().is_ok() {
            Self::Packets
        } else {
            Self::Proxy
        }
    }

    pub(super) fn shaper(self) -> Option<Shaper> {
        match self {
            Self::Proxy => None,
            Self::Packets => Some(Shaper::detect()),
            Self::Emulator => Some(Shaper::Emulator),
        }
    }
}

#[derive(Debug)]
pub(super) enum Transport {
    Proxies(Network<Site>),
    Packets(Router),
}

impl Transport {
    pub(super) fn start_proxies(
        sites: &[Site],
        topology: &Topology,
        processes: &Weak<Supervisor>,
    ) -> anyhow::Result<Self> {
        let network = Network::default();
        let gateways = topology.clusters.iter().map(|cluster| {
            (
                Site::Cluster(cluster.id.clone()),
                cluster.advertised_address(),
                cluster.gateway,
            )
        });

        let servers = topology
            .servers
            .iter()
            .map(|server| (Site::Servers, server.advertised_address(), server.api));

        for (site, proxy, real) in gateways.chain(servers) {
            network.start_proxy(proxy, site, real, client_lookup(sites, processes))?;
        }

        Ok(Self::Proxies(network))
    }

    /// The destination address of a connection names the site of its server, and the process that
    /// of its client.
    pub(super) fn route_loopback(
        sites: &[Site],
        topology: &Topology,
        processes: &Weak<Supervisor>,
        shaper: Shaper,
    ) -> anyhow::Result<Self> {
        let mut destinations = BTreeMap::new();
        for cluster in &topology.clusters {
            destinations.insert(
                cluster.advertised_address().ip(),
                Site::Cluster(cluster.id.clone()),
            );
        }

        for server in &topology.servers {
            destinations.insert(
                server.advertised_address().ip(),
                Site::Server(server.name()),
            );
        }

        let client_site = client_lookup(sites, processes);

        let sites = sites.to_vec();
        let lookup = Arc::new(move |client, server: SocketAddr| {
            let (from, to) = match (client_site(client, server), destinations.get(&server.ip())?) {
                (SocketOwner::Process(from @ Site::Cluster(_)), Site::Server(_)) => {
                    (from, &Site::Servers)
                }
                (SocketOwner::Process(from), to) => (from, to),
                // Other clients are in the first cluster, so that they can compare the mesh with
                // direct TCP.
                (SocketOwner::OtherProcess, to @ Site::Cluster(_)) => (sites.first()?.clone(), to),
                _ => return None,
            };

            direction(&sites, &from, to).ok()
        });

        let first = topology
            .clusters
            .first()
            .context("the lab has no clusters")?;
        let local = first.gateway.ip();
        let subnet = router_address(first.octet, 0);

        Router::start(
            Attachment::Loopback {
                local,
                subnet,
                lookup,
            },
            shaper,
        )
        .map(Self::Packets)
    }

    pub(super) fn route_ingress(
        sites: &[Site],
        local: &ClusterId,
        interface: &str,
        nodes: &[(ClusterId, IpAddr)],
    ) -> anyhow::Result<Self> {
        let mut sources = BTreeMap::new();
        for (cluster, address) in nodes.iter().filter(|(cluster, _)| cluster != local) {
            let [from, to] = [cluster, local].map(|id| Site::Cluster(id.clone()));
            sources.insert(*address, direction(sites, &from, &to)?);
        }

        let attachment = Attachment::Ingress {
            interface: interface.to_owned(),
            sources,
        };
        Router::start(attachment, Shaper::detect()).map(Self::Packets)
    }

    pub(super) fn router(&self) -> anyhow::Result<&Router> {
        match self {
            Self::Packets(router) => Ok(router),
            Self::Proxies(_) => bail!(NEEDS_PACKETS),
        }
    }

    /// Configures both directions of a link.
    pub(super) fn apply(
        &self,
        sites: &[Site],
        [one, other]: &[Site; 2],
        link: &Link,
    ) -> anyhow::Result<()> {
        for (from, to) in [(one, other), (other, one)] {
            let (traffic, fault) = match link.status_from(from) {
                LinkStatus::Up => (Some(Traffic::Open(link.quality)), None),
                LinkStatus::Down => (Some(Traffic::Held), Some(Fault::DropAll)),
                LinkStatus::Reset => (Some(Traffic::Refused), Some(Fault::Reset)),
                LinkStatus::DropSyn => (None, Some(Fault::DropSyn)),
            };

            match self {
                Self::Proxies(network) => network.set(from, to, traffic.context(NEEDS_PACKETS)?),
                Self::Packets(router) => {
                    router.set(direction(sites, from, to)?, link.quality, fault)?
                }
            }
        }

        Ok(())
    }
}

/// The router knows sites by their index.
pub(super) fn direction(sites: &[Site], from: &Site, to: &Site) -> anyhow::Result<Direction> {
    let index = |wanted: &Site| {
        let index = sites.iter().position(|site| site == wanted);
        index.with_context(|| format!("no link leads to {}", wanted.as_str()))
    };
    Ok(Direction {
        from: index(from)?,
        to: index(to)?,
    })
}

/// Finds the site of a client by the process that opened the connection.
fn client_lookup(sites: &[Site], processes: &Weak<Supervisor>) -> ClientLookup<Site> {
    let sites = sites.to_vec();

    let processes = processes.clone();
    Box::new(move |from, to| {
        let Some(processes) = processes.upgrade() else {
            return SocketOwner::Closed;
        };

        let running = processes
            .statuses()
            .into_iter()
            .filter_map(|(name, status)| {
                let site = Site::of_process(&sites, &name)?;
                Some((site, status.pid()?))
            });
        socket_owner(from, to, running)
    })
}
