//! Arguments of `recover` and `promote`.

use std::path::PathBuf;

use federation_model::{ClusterId, ServiceId};

use super::ChartArgs;
use super::values::{parse_dns_label, parse_seconds, parse_service};

const RECOVER_EXAMPLES: &str = "\
Examples:
  isthmus recover --context west --dry-run
  isthmus recover --context west

  # On a machine without the directory of `install`
  isthmus recover --context west --agents south,north --recovery-key-file recovery-key

  # Test today whether a recovery in west would work
  isthmus recover --context west --dry-run --force

  # Without Kubernetes: write a backup for `isthmus snapshot restore`
  isthmus recover --agents 127.0.0.1:15014 --save recovered.backup";

const PROMOTE_EXAMPLES: &str = "\
Examples:
  isthmus promote shop/db west
  isthmus promote shop/db west --context gke_shop_us_west

Exit code 1 after the result: a reachable cluster can still have connections to the old primary.";

/// Arguments of `recover`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = RECOVER_EXAMPLES)]
pub struct RecoverArgs {
    /// Context of the surviving cluster that gets the new server.
    #[arg(long, value_name = "NAME", required_unless_present = "save")]
    pub context: Option<String>,
    /// System namespace. Default: that of the clusters in --home, or isthmus-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub system_namespace: Option<String>,
    /// The key that decrypts the CA in the Secret isthmus-recovery. Default: recovery-key in
    /// --home.
    #[arg(long, value_name = "FILE")]
    pub recovery_key_file: Option<PathBuf>,
    /// The directory with the offline key of the clusterset CA, instead of a recovery key. Default:
    /// that of `install --offline-root`.
    #[arg(long, value_name = "DIR", conflicts_with = "recovery_key_file")]
    pub offline_root: Option<PathBuf>,
    /// A backup, which adds the audit log. Later decisions in the clusters take precedence.
    /// Default: the catalog of a surviving server, if there is one.
    #[arg(long, value_name = "FILE")]
    pub backup: Option<PathBuf>,
    /// Only write the rebuilt catalog to this new file, as a backup.
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Host name or IP address at which all clusters reach the new server. Default: that of its
    /// load balancer, or of a node.
    #[arg(long, value_name = "HOST")]
    pub server_address: Option<String>,
    /// Say which values to commit, and change no Helm release. Use it with Terraform. Default: if the
    /// agent has no Helm release, or Flux manages it.
    #[arg(long, conflicts_with = "save")]
    pub gitops: bool,
    /// Continue although a cluster still reaches servers with a quorum.
    #[arg(long)]
    pub force: bool,
    /// The chart of the new server.
    #[command(flatten)]
    pub chart: ChartArgs,
}

/// Arguments of `promote`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = PROMOTE_EXAMPLES)]
pub struct PromoteArgs {
    /// Service: db.shop, shop/db or db.shop.svc.clusterset.local.
    #[arg(value_parser = parse_service)]
    pub service: ServiceId,
    /// The cluster that becomes active.
    pub cluster: ClusterId,
    /// Its context in the kubeconfig. Default: the one in --home or --agents.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Continue although it has no ready endpoint, or is fenced.
    #[arg(long)]
    pub force: bool,
    /// Maximum time to wait until its agent has applied the change, and again until the connections
    /// to the old primary are closed.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_seconds)]
    pub timeout: u64,
}
