//! The addresses of a lab. They are chosen before anything starts and do not change while the lab
//! runs.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use federation_model::{ClusterId, TrustDomain};
use serde::{Deserialize, Serialize};

/// The clusterset of every lab, and the trust domain of its servers.
pub const CLUSTERSET: &str = "lab";
/// The federation's VIP range. No process listens there: since all clusters share one kernel, each
/// maps the range to its own block (see [`LabCluster::vip_view`]).
pub const VIP_RANGE_V4: &str = "127.240.0.0/16";
/// The federation's IPv6 VIP range.
pub const VIP_RANGE_V6: &str = "fd69:7374:686d::/48";
/// The port of every sample service. Above 1023, so that it needs no root.
pub const SERVICE_PORT: u16 = 8080;

/// The zone of the global hosts.
pub const GLOBAL_ZONE: &str = "global.example.com";
/// The zone of their ACME challenges.
pub const ACME_ZONE: &str = "acme.example.com";

/// The address behind which the packet router has the site with this number, in the loopback block
/// `octet`.
pub(crate) fn router_address(octet: u8, site: u8) -> Ipv4Addr {
    // No process can listen in this subnet, so it lies before the last sixteenth of the block, where
    // a service gets its VIP while the servers do not respond.
    Ipv4Addr::new(127, octet, 239, site)
}

/// Where the CAs of the clusters come from. Either way, a cluster's certificates are verified only
/// with its own CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Trust {
    /// Each agent creates a self-signed CA for its cluster.
    #[default]
    Separate,
    /// One root issues the CAs of all clusters before they start. The daemons do not have its key.
    Shared,
}

/// All addresses of one lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The name of the clusterset.
    pub clusterset: TrustDomain,
    /// Where the CAs of the clusters come from.
    #[serde(default)]
    pub trust: Trust,
    /// The federation servers.
    pub servers: Vec<LabServer>,
    /// The clusters in the order given. The checks and examples call from the first to the second.
    pub clusters: Vec<LabCluster>,
}

/// A federation server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabServer {
    /// The Raft id, from 1.
    pub id: u64,
    /// The gRPC address for agents and operators.
    pub api: SocketAddr,
    /// The Raft address.
    pub raft: SocketAddr,
    /// The admin HTTP address (`/readyz`, `/status`, `/metrics`).
    pub http: SocketAddr,
    /// The address of the proxy or router that agents connect to, if the lab simulates links.
    #[serde(default, rename = "front")]
    pub link_proxy: Option<SocketAddr>,
}

impl LabServer {
    /// The process name.
    pub fn name(&self) -> String {
        format!("server-{}", self.id)
    }

    /// The address that agents connect to.
    pub fn advertised_address(&self) -> SocketAddr {
        self.link_proxy.unwrap_or(self.api)
    }

    /// The address that other servers connect to. It differs from `raft` only if the links have
    /// real packets.
    pub fn advertised_raft_address(&self) -> SocketAddr {
        SocketAddr::new(self.advertised_address().ip(), self.raft.port())
    }
}

/// A cluster: an agent, a gateway, sample backends and optionally an Envoy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabCluster {
    /// The cluster id.
    pub id: ClusterId,
    /// The second octet of its loopback block, `127.<octet>.0.0/16`.
    pub octet: u8,
    /// The directory of Kubernetes YAML that its agent reads. The user edits these files.
    pub manifests: PathBuf,
    /// The DNS address of its agent, UDP and TCP.
    pub dns: SocketAddr,
    /// The address of its agent's authoritative DNS listener, if the lab serves [`GLOBAL_ZONE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_dns: Option<SocketAddr>,
    /// The admin HTTP address of its agent.
    pub agent_http: SocketAddr,
    /// The agent's Unix socket for xDS and gateway configuration.
    pub agent_socket: PathBuf,
    /// The address on which its gateway accepts mTLS from other clusters.
    pub gateway: SocketAddr,
    /// The address of the proxy or router that other clusters connect to, if the lab simulates
    /// links.
    #[serde(default, rename = "front")]
    pub link_proxy: Option<SocketAddr>,
    /// The admin HTTP address of its gateway.
    pub gateway_http: SocketAddr,
    /// Absent unless the lab has a relay or a cluster behind NAT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connectivity: Option<LabConnectivity>,
    /// Its Envoy, if the lab runs Envoys.
    pub envoy: Option<LabEnvoy>,
    /// Its sample backends.
    pub backends: Vec<LabBackend>,
}

impl LabCluster {
    /// The gateway address that other clusters connect to. Behind NAT, it is the address of the
    /// NAT, and is not published.
    pub fn advertised_address(&self) -> SocketAddr {
        self.link_proxy.unwrap_or(self.gateway)
    }

    /// Whether other clusters can connect to its gateway.
    pub fn has_inbound(&self) -> bool {
        self.connectivity
            .as_ref()
            .is_none_or(|connectivity| connectivity.inbound)
    }

    /// False if both are behind NAT without a relay.
    pub fn has_path_to(&self, exporter: &Self) -> bool {
        let has_relay = exporter
            .connectivity
            .as_ref()
            .is_some_and(|it| !it.relays.is_empty());
        self.id == exporter.id || self.has_inbound() || exporter.has_inbound() || has_relay
    }

    /// The process name of its agent.
    pub fn agent_name(&self) -> String {
        format!("{}-agent", self.id)
    }

    /// The process name of its gateway.
    pub fn gateway_name(&self) -> String {
        format!("{}-gateway", self.id)
    }

    /// The process name of its Envoy.
    pub fn envoy_name(&self) -> String {
        format!("{}-envoy", self.id)
    }

    /// The DNS name of its authoritative DNS listener.
    pub fn name_server(&self) -> String {
        format!("ns-{}.example.com", self.id)
    }

    /// The loopback block that this cluster's agent maps the federation's VIPs to.
    pub fn vip_view(&self) -> String {
        format!("127.{}.0.0/16", self.octet)
    }

    /// The address of pod number `index` (from 0). Pods are at the end of the block, because VIPs
    /// start at its beginning.
    pub fn pod_address(octet: u8, index: u8) -> IpAddr {
        Ipv4Addr::new(127, octet, 254, index.saturating_add(1)).into()
    }

    /// The default zone of its endpoints.
    pub fn zone(&self) -> String {
        format!("{}-a", self.id)
    }

    /// The sample backends of one service.
    pub fn backends_of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a LabBackend> {
        self.backends.iter().filter(move |b| b.service == service)
    }
}

/// A cluster's part in reverse sessions and relays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabConnectivity {
    /// False if the cluster only dials out.
    pub inbound: bool,
    /// Whether it relays for the other clusters.
    pub relay: bool,
    /// The clusters that relay for it.
    pub relays: Vec<ClusterId>,
    /// The internal port of its gateway. Connections to it cross no link.
    pub internal: SocketAddr,
}

/// The addresses of an Envoy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabEnvoy {
    /// The address for its clients' HTTP requests to any service. It routes by the Host header.
    pub outbound: SocketAddr,
    /// Where it accepts mTLS for the service [`GUARDED`](crate::samples::GUARDED), in the second
    /// cluster.
    #[serde(default)]
    pub inbound: Option<SocketAddr>,
    /// The admin address.
    pub admin: SocketAddr,
}

/// A sample backend: a process that answers HTTP requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabBackend {
    /// The cluster.
    pub cluster: ClusterId,
    /// The service.
    pub service: String,
    /// The pod name.
    pub pod: String,
    /// The listening address.
    pub address: SocketAddr,
}

impl LabBackend {
    /// The process name.
    pub fn name(&self) -> String {
        format!("{}-{}", self.cluster, self.pod)
    }
}

impl Topology {
    /// Finds a cluster by name.
    pub fn cluster(&self, name: &str) -> anyhow::Result<&LabCluster> {
        self.clusters
            .iter()
            .find(|c| c.id.as_str() == name)
            .ok_or_else(|| {
                let known: Vec<&str> = self.clusters.iter().map(|c| c.id.as_str()).collect();
                anyhow::anyhow!(
                    "this lab has no cluster {name:?}; it has {}",
                    known.join(", ")
                )
            })
    }

    /// The API addresses of all servers.
    pub fn api_addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(|s| s.api).collect()
    }
}
