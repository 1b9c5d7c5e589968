//! The configuration file.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;

use agent_inject::ClientAddress;
use east_west_gateway_data_path::agent::AgentAddress;
use serde::Deserialize;

use crate::cni::Cni;
use crate::machine::MachineConfig;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Listen address for probes, metrics and status.
    pub(crate) http_listen: SocketAddr,
    /// Maximum number of connections of one pod, for each direction.
    pub(crate) max_connections: NonZeroU32,
    /// Whether each connection is logged when it ends.
    #[serde(default)]
    pub(crate) access_log: bool,
    /// What applications see as the address of their clients, unless their pod has an annotation:
    /// `original` (default) or `fixed`.
    #[serde(default = "default_client_address")]
    pub(crate) client_address: ClientAddress,
    /// The table `kubernetes`, which the chart writes, or `machine`, which `isthmus-node join`
    /// writes.
    pub(crate) host: Host,
}

fn default_client_address() -> ClientAddress {
    ClientAddress::Original
}

/// Where the proxy runs.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Host {
    Kubernetes(KubernetesConfig),
    Machine(MachineConfig),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KubernetesConfig {
    /// Address of the agent: `https://host:port`.
    pub(crate) agent: AgentAddress,
    /// File with the CA certificates for the agent.
    pub(crate) agent_ca: PathBuf,
    /// File with the service account token.
    pub(crate) agent_token_file: PathBuf,
    /// Directory of the node for lock files. The old and the new process of an upgrade share it.
    pub(crate) lock_dir: PathBuf,
    /// Without it, pods that joined while they were running have no rules at first after a reboot.
    pub(crate) cni: Option<Cni>,
}
