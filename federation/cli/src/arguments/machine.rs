//! Arguments of `machine`.

use std::net::IpAddr;

use clap::Subcommand;
use federation_model::ServiceName;

use super::KubectlArgs;
use super::values::{parse_key, parse_seconds};

const EXAMPLES: &str = "\
Examples:
  isthmus machine token shop/db --name db-1 --address 192.0.2.7 > token.json
  kubectl -n shop get workloadentries          # lists the machines
  kubectl -n shop delete workloadentry db-1    # ends the access of one";

/// Commands for virtual machines.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum MachineCommand {
    /// Create the WorkloadEntry of a machine, and print the one-time token for `isthmus-node join`.
    #[command(after_help = EXAMPLES)]
    Token(MachineTokenArgs),
}

/// A new machine.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct MachineTokenArgs {
    /// The WorkloadGroup with its service account, labels, ports and probe.
    #[arg(value_name = "NAMESPACE/GROUP", value_parser = parse_key)]
    pub group: String,
    /// Name of the WorkloadEntry.
    #[arg(long)]
    pub name: ServiceName,
    /// Address at which pods reach the machine.
    #[arg(long, value_name = "IP")]
    pub address: IpAddr,
    /// Where the machine reaches the east-west gateways. Default: the addresses that other clusters
    /// use.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub gateways: Vec<String>,
    /// Time within which the machine must join.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_seconds)]
    pub ttl: u64,
    /// The cluster.
    #[command(flatten)]
    pub cluster: KubectlArgs,
}
