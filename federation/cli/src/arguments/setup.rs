//! Arguments of `install`, `join`, `upgrade`, `uninstall` and `gather`.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use federation_model::{ClusterId, TrustDomain};

use super::values::{parse_dns_label, parse_seconds};
use crate::setup::balancers::Exposure;
use crate::setup::checks::Check;
use crate::setup::platforms;

const INSTALL_EXAMPLES: &str = "\
Examples:
  isthmus install --context east --set image.repository=registry.example/isthmus
  isthmus install --context east --clusterset prod --root-ca ./root -f values.yaml
  isthmus install --context east --load-balancer public --skip-check storage
  isthmus install --context east --relay
  isthmus install --context east --load-balancer public --set server.service.apiPort=443,gateway.service.port=443
  isthmus install --context east --dry-run > manifests.yaml";

const JOIN_EXAMPLES: &str = "\
Examples:
  isthmus join --context west
  isthmus join --context green --drained
  isthmus join --context south --with-server --set region=eu-2
  isthmus join --context north --ca-secret istio-system/cacerts
  isthmus join --context shop --no-inbound --relays east,south
  isthmus join --context plant --no-inbound --http-proxy http://proxy.example:3128";

const UPGRADE_EXAMPLES: &str = "\
Examples:
  isthmus upgrade
  isthmus upgrade --context east --context west --set image.tag=0.5.0
  isthmus upgrade --context shop --set 'connectivity.relays={east,south}'";

const UNINSTALL_EXAMPLES: &str = "\
Examples:
  isthmus uninstall --context west
  isthmus uninstall --context east --delete-crds";

const GATHER_EXAMPLES: &str = "\
Examples:
  isthmus gather
  isthmus gather --context west --file west.tar.gz";

/// Values of the chart, as in Helm.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct ChartArgs {
    /// File with chart values, or with an IstioOperator or Istio's meshConfig. Can be repeated.
    #[arg(short = 'f', long = "values", value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Chart values, separated by commas. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Which networks reach new load balancers. Default: what the values of their Services say;
    /// else a question on a terminal; else internal.
    #[arg(long, value_name = "EXPOSURE")]
    pub load_balancer: Option<Exposure>,
    /// Maximum time to wait for each step.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_seconds)]
    pub timeout: u64,
    /// Run the checks and print the manifests, without Secrets. Changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Checks to skip, separated by commas. Can be repeated.
    #[arg(long = "skip-check", value_name = "NAME", value_delimiter = ',')]
    pub skipped: Vec<Check>,
}

/// Selects several clusters.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct ClustersArgs {
    /// Context of the kubeconfig. Can be repeated. Default: all clusters in --home, or else the
    /// current context.
    #[arg(long = "context", value_name = "NAME")]
    pub contexts: Vec<String>,
    /// System namespace. Default: that of the clusters in --home, or isthmus-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub system_namespace: Option<String>,
}

/// What `install` and `join` have in common.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct NewClusterArgs {
    /// Context of the kubeconfig. Default: the current one.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Name of the cluster in the clusterset. Default: taken from the context.
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<ClusterId>,
    /// System namespace, the same in all clusters. Default: that of the clusters in --home, or
    /// isthmus-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub system_namespace: Option<String>,
    /// Host name or IP address at which all clusters reach the federation server of this one.
    /// Default: that of its load balancer, or of a node.
    #[arg(long, value_name = "HOST")]
    pub server_address: Option<String>,
    /// The platform, which selects default values; several are separated by commas. Default:
    /// detected. See docs/operations/platforms.md.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = PossibleValuesParser::new(platforms::names()))]
    pub platform: Vec<String>,
    /// Your root CA with its key, as a directory or a Secret manifest. It signs the CA of this
    /// cluster; after `install`, also those of later clusters. Its key stays on this machine.
    #[arg(long, value_name = "PATH")]
    pub root_ca: Option<PathBuf>,
    /// Keep the key of the clusterset CA only in this directory, such as a removable drive. `install`
    /// creates the CA there, and each server gets an intermediate CA for one year. You must then
    /// renew these, and `join --with-server` and `recover` need the directory. Default: the servers
    /// have the key, and nothing needs a renewal.
    #[arg(long, value_name = "DIR")]
    pub offline_root: Option<PathBuf>,
    /// Use a copy of this Secret as the CA of the cluster, such as Istio's cacerts.
    #[arg(long, value_name = "NAMESPACE/NAME", conflicts_with = "root_ca", value_parser = super::values::parse_key)]
    pub ca_secret: Option<String>,
    /// Relay connections to the clusters that name this one with --relays.
    #[arg(long)]
    pub relay: bool,
    /// Clusters that may relay connections to this one if no other path works, separated by commas.
    /// They need --relay.
    #[arg(long, value_name = "CLUSTER", value_delimiter = ',')]
    pub relays: Vec<ClusterId>,
    /// The chart.
    #[command(flatten)]
    pub chart: ChartArgs,
}

/// Arguments of `install`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = INSTALL_EXAMPLES)]
pub struct InstallArgs {
    /// Name of the clusterset. It is part of each SPIFFE ID, and cannot be changed. Default: mesh.
    #[arg(long, value_name = "NAME")]
    pub clusterset: Option<TrustDomain>,
    /// Create a root CA in --home that signs the CA of each cluster. Default: each agent creates
    /// its own CA.
    #[arg(long, conflicts_with_all = ["root_ca", "ca_secret", "offline_root"])]
    pub shared_root: bool,
    /// The cluster.
    #[command(flatten)]
    pub target: NewClusterArgs,
}

/// Arguments of `join`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = JOIN_EXAMPLES)]
pub struct JoinArgs {
    /// Also run a federation server in this cluster. Three servers tolerate the failure of one.
    #[arg(long)]
    pub with_server: bool,
    /// Drain the cluster before it registers, so that it gets traffic only after `isthmus undrain`,
    /// or as the last resort.
    #[arg(long)]
    pub drained: bool,
    /// Other clusters cannot connect to this one, as behind NAT. It only dials out, gets no load
    /// balancer, and still exports. Default: detected; --set connectivity.inbound=true prevents
    /// that.
    #[arg(long, conflicts_with_all = ["with_server", "relay"])]
    pub no_inbound: bool,
    /// Reach the servers and other clusters through this HTTP proxy: `http://HOST:PORT` or
    /// `http://USER:PASSWORD@HOST:PORT`. To keep a password off the command line, use the chart
    /// value httpProxy.existingSecret.
    #[arg(long, value_name = "URL")]
    pub http_proxy: Option<String>,
    /// The cluster.
    #[command(flatten)]
    pub target: NewClusterArgs,
}

/// Arguments of `upgrade`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = UPGRADE_EXAMPLES)]
pub struct UpgradeArgs {
    /// The clusters.
    #[command(flatten)]
    pub clusters: ClustersArgs,
    /// The chart. Releases keep the values that are not given.
    #[command(flatten)]
    pub chart: ChartArgs,
    /// Continue although this release ends a failover in progress, rejects mesh resources that are
    /// in use, or applies only a part of them.
    #[arg(long)]
    pub force: bool,
}

/// Arguments of `uninstall`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = UNINSTALL_EXAMPLES)]
pub struct UninstallArgs {
    /// Context of the kubeconfig.
    #[arg(long, value_name = "NAME")]
    pub context: String,
    /// System namespace. Default: that of the clusters in --home, or isthmus-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub system_namespace: Option<String>,
    /// Also delete the CRDs that the chart has installed, with all resources of these kinds.
    #[arg(long)]
    pub delete_crds: bool,
    /// Continue although sidecars or ingress gateways run, or no federation server answers.
    #[arg(long)]
    pub force: bool,
}

/// Arguments of `gather`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = GATHER_EXAMPLES)]
pub struct GatherArgs {
    /// The archive. Default: isthmus-TIME.tar.gz.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The clusters.
    #[command(flatten)]
    pub clusters: ClustersArgs,
}

/// Subcommands of `probe`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Subcommand)]
pub enum ProbeCommand {
    /// Answer the requests of `probe call`.
    Serve,
    /// Send requests to these hosts, and print the results as JSON.
    Call {
        /// Repeat failed requests for this number of seconds.
        #[arg(long)]
        wait: u64,
        /// Host names.
        hosts: Vec<String>,
    },
    /// Connect to these addresses, and print the results as JSON.
    Connect {
        /// `host:port`.
        addresses: Vec<String>,
    },
}
