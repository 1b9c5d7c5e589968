//! Arguments of `gitops`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use federation_model::{ClusterId, TrustDomain};

use super::values::parse_dns_label;

const INIT_EXAMPLE: &str = "\
Example:
  isthmus gitops init --clusterset prod --cluster east --cluster west=gke_shop_us_west \\
    --server east=fed-1.example --out fleet --secrets secrets";

const SECRETS_EXAMPLE: &str = "\
Example:
  isthmus gitops secrets --cluster north --secrets secrets";

/// Subcommands of `gitops`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = INIT_EXAMPLE)]
pub enum GitopsCommand {
    /// Write a repository for a new clusterset, and the Secrets of its clusters.
    ///
    /// The repository has the chart, the values of each cluster, and examples for Argo CD and Flux.
    /// It has no secret. The clusterset CA, an operator's certificate and the recovery key are saved
    /// in --home.
    #[command(after_help = INIT_EXAMPLE)]
    Init(GitopsInitArgs),
    /// Write the Secrets of one cluster with a new credential, and print its declaration.
    ///
    /// Use it to add a cluster, and after a removal, a revocation or a rotation of the clusterset CA.
    /// Needs the clusterset CA in --home.
    #[command(after_help = SECRETS_EXAMPLE)]
    Secrets {
        /// The cluster, and its context in the kubeconfig. Default context: the name.
        #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = parse_cluster)]
        cluster: NamedCluster,
        /// Also write the Secret with the CA for a federation server.
        #[arg(long)]
        with_server: bool,
        /// Overwrite the earlier Secrets of this cluster.
        #[arg(long)]
        force: bool,
        /// The destination of the Secrets.
        #[command(flatten)]
        secrets: SecretsArgs,
    },
}

/// Arguments of `gitops init`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct GitopsInitArgs {
    /// Name of the clusterset.
    #[arg(long, value_name = "NAME")]
    pub clusterset: TrustDomain,
    /// A cluster, and its context in the kubeconfig. Default context: the name. Can be repeated.
    #[arg(long = "cluster", value_name = "NAME[=CONTEXT]", required = true, value_parser = parse_cluster)]
    pub clusters: Vec<NamedCluster>,
    /// A cluster that runs a federation server, and the host name or IP address at which all
    /// clusters reach its node ports. Can be repeated; use three in production.
    #[arg(long = "server", value_name = "CLUSTER=HOST", required = true, value_parser = parse_server)]
    pub server_hosts: Vec<ServerHost>,
    /// Directory of the repository; created if missing.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// The destination of the Secrets.
    #[command(flatten)]
    pub secrets: SecretsArgs,
}

/// Where Secrets are written.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct SecretsArgs {
    /// Directory for the Secrets, outside of the repository; created if missing.
    #[arg(long = "secrets", value_name = "DIR")]
    pub directory: PathBuf,
    /// System namespace. Default: that of the clusters in --home, or isthmus-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub system_namespace: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedCluster {
    pub name: ClusterId,
    pub context: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerHost {
    pub cluster: ClusterId,
    /// An IPv6 address has brackets.
    pub host: String,
}

fn parse_cluster(text: &str) -> Result<NamedCluster, String> {
    let (name, context) = text.split_once('=').unwrap_or((text, text));
    if context.is_empty() {
        return Err("use NAME or NAME=CONTEXT".to_owned());
    }

    Ok(NamedCluster {
        name: name.parse().map_err(|error| format!("{error}"))?,
        context: context.to_owned(),
    })
}

fn parse_server(text: &str) -> Result<ServerHost, String> {
    let usage = || "use CLUSTER=HOST without a port, such as east=fed-1.example".to_owned();
    let (cluster, host) = text.split_once('=').ok_or_else(usage)?;

    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let host = match host.trim_matches(['[', ']']).parse::<std::net::Ipv6Addr>() {
        Ok(address) => format!("[{address}]"),
        Err(_) if !host.is_empty() && host.chars().all(is_name) => host.to_owned(),
        Err(_) => return Err(usage()),
    };

    Ok(ServerHost {
        cluster: cluster.parse().map_err(|error| format!("{error}"))?,
        host,
    })
}
