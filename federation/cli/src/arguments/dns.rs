//! Arguments of `dns`.

use std::net::{IpAddr, SocketAddr};

use clap::{Args, Subcommand};
use federation_model::policy::MAX_WEIGHT;
use federation_model::{ClusterId, GlobalHost};

const EXAMPLES: &str = "\
Examples:
  isthmus dns explain echo.demo --from east
  isthmus dns grant www.global.example.com --clusters east,west
  isthmus dns hosts
  isthmus dns delegation global.example.com --context east --context west
  isthmus dns check global.example.com";

const EXPLAIN_EXAMPLES: &str = "\
Examples:
  isthmus dns explain echo.demo --from east
  isthmus dns explain _http._tcp.echo.demo.svc.clusterset.local --type SRV --from east -o json

Exit code 5: the name does not exist in that cluster.";

const GRANT_EXAMPLES: &str = "\
Examples:
  isthmus dns grant www.global.example.com --clusters east,west
  isthmus dns grant www.global.example.com --order east,west
  isthmus dns grant '*.global.example.com' --weights east=3,west=1";

const REVOKE_EXAMPLES: &str = "\
Examples:
  isthmus dns revoke www.global.example.com";

const HOSTS_EXAMPLES: &str = "\
Examples:
  isthmus dns hosts
  isthmus dns hosts -o json";

const DELEGATION_EXAMPLES: &str = "\
Examples:
  isthmus dns delegation global.example.com --context east --context west
  isthmus dns delegation global.example.com --name-server ns-east.example.com=192.0.2.53";

const CHECK_EXAMPLES: &str = "\
Examples:
  isthmus dns check global.example.com
  isthmus dns check global.example.com --resolver 192.0.2.1 -o json
  isthmus dns check global.example.com --name-server ns-east.example.com=127.0.0.1:15054

Exit code 1: there are problems.";

/// Names under clusterset.local, and global hosts.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum DnsCommand {
    /// Show the answer that clients in a cluster get for a name, and why.
    #[command(after_help = EXPLAIN_EXAMPLES)]
    Explain {
        /// A name under clusterset.local, or a service such as echo.demo.
        name: String,
        /// Cluster of the client.
        #[arg(long, value_name = "CLUSTER")]
        from: ClusterId,
        /// Type of the records: A, AAAA, SRV or another.
        #[arg(
            long = "type",
            value_name = "TYPE",
            default_value = "A",
            ignore_case = true
        )]
        record_type: String,
    },
    /// Set the clusters that may serve a global host.
    ///
    /// Replaces the earlier grant of this host. The most specific grant applies, so a host can have
    /// other clusters than its wildcard.
    #[command(after_help = GRANT_EXAMPLES)]
    Grant {
        /// A DNS name, or a wildcard such as *.global.example.com.
        host: GlobalHost,
        /// The clusters.
        #[command(flatten)]
        grant: GrantArgs,
    },
    /// Remove the grant of a global host from all clusters.
    #[command(after_help = REVOKE_EXAMPLES)]
    Revoke {
        /// The name or wildcard, as it was granted.
        host: GlobalHost,
    },
    /// List the global hosts, the clusters that serve them, and the answers of each cluster's name
    /// server.
    #[command(after_help = HOSTS_EXAMPLES)]
    Hosts,
    /// Print the records that delegate a zone to the clusters, for the parent zone.
    #[command(after_help = DELEGATION_EXAMPLES)]
    Delegation {
        /// The delegated zone.
        #[arg(value_parser = parse_name)]
        zone: GlobalHost,
        /// A name server with one of its addresses. Can be repeated.
        #[arg(long = "name-server", value_name = "NAME=ADDRESS", value_parser = parse_name_server)]
        name_servers: Vec<NameServerArg>,
        /// Read the name server of this kubeconfig context from its Service isthmus-global-dns.
        /// Repeat it for each cluster.
        #[arg(
            long = "context",
            value_name = "NAME",
            required_unless_present = "name_servers"
        )]
        contexts: Vec<String>,
        /// System namespace.
        #[arg(long, value_name = "NAMESPACE", default_value = "isthmus-system")]
        system_namespace: String,
    },
    /// Test the delegation of a zone, and each of its name servers over UDP and TCP.
    ///
    /// A name server must be authoritative, list the same name servers as the delegation, and
    /// refuse recursion. It must answer for each granted host with an address of a granted cluster.
    #[command(after_help = CHECK_EXAMPLES)]
    Check(ZoneArgs),
}

/// The clusters of a host, and how the name servers choose among them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[group(required = true, multiple = false)]
pub struct GrantArgs {
    /// Each name server answers with the nearest healthy cluster, which is normally its own.
    #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
    pub clusters: Vec<ClusterId>,
    /// Each name server answers with the first healthy cluster of this list.
    #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
    pub order: Vec<ClusterId>,
    /// Each name server divides its answers among the healthy clusters by these weights.
    #[arg(long, value_name = "CLUSTER=WEIGHT,...", value_delimiter = ',', value_parser = parse_weight)]
    pub weights: Vec<(ClusterId, u32)>,
}

/// A zone, and how to find its name servers.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ZoneArgs {
    /// The delegated zone.
    #[arg(value_parser = parse_name)]
    pub zone: GlobalHost,
    /// Resolver that finds the parent zone and the addresses of name servers. Default: those in
    /// /etc/resolv.conf.
    #[arg(long, value_name = "IP[:PORT]", value_parser = parse_resolver, conflicts_with = "name_servers")]
    pub resolver: Option<SocketAddr>,
    /// Test this name server instead of those in the parent zone, for example before the delegation
    /// exists. Can be repeated.
    #[arg(long = "name-server", value_name = "NAME=IP[:PORT]", value_parser = parse_name_server)]
    pub name_servers: Vec<NameServerArg>,
    /// Port of the name servers, including those of the parent zone.
    #[arg(long, default_value_t = DNS_PORT)]
    pub port: u16,
}

/// A name server with one of its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameServerArg {
    /// The name in the NS record.
    pub name: GlobalHost,
    /// The address.
    pub address: IpAddr,
    /// The port, if it is given.
    pub port: Option<u16>,
}

const DNS_PORT: u16 = 53;

fn parse_name(text: &str) -> Result<GlobalHost, String> {
    if text.starts_with('*') {
        return Err("use a name without a wildcard".to_owned());
    }
    text.parse().map_err(|error| format!("{error}"))
}

fn parse_address(text: &str) -> Result<(IpAddr, Option<u16>), String> {
    let with_port = || {
        text.parse()
            .map(|address: SocketAddr| (address.ip(), Some(address.port())))
    };
    let parsed = text
        .parse()
        .map(|address| (address, None))
        .or_else(|_| with_port());
    parsed.map_err(|_| format!("{text} is not an IP address"))
}

fn parse_resolver(text: &str) -> Result<SocketAddr, String> {
    parse_address(text).map(|(address, port)| (address, port.unwrap_or(DNS_PORT)).into())
}

fn parse_name_server(text: &str) -> Result<NameServerArg, String> {
    let (name, address) = text
        .split_once('=')
        .ok_or("use NAME=ADDRESS, for example ns-east.example.com=192.0.2.53")?;
    let (address, port) = parse_address(address)?;
    Ok(NameServerArg {
        name: parse_name(name)?,
        address,
        port,
    })
}

fn parse_weight(text: &str) -> Result<(ClusterId, u32), String> {
    let (cluster, weight) = text
        .split_once('=')
        .ok_or("use CLUSTER=WEIGHT, for example east=3")?;

    let weight = weight
        .parse()
        .ok()
        .filter(|weight| (1..=MAX_WEIGHT).contains(weight));
    let weight = weight
        .ok_or_else(|| format!("use a weight from 1 to {MAX_WEIGHT}, or leave the cluster out"))?;
    Ok((cluster.parse().map_err(|error| format!("{error}"))?, weight))
}
