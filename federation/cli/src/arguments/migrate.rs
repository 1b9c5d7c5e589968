//! Arguments of `migrate`.

use std::path::PathBuf;

pub(super) const EXAMPLES: &str = "\
Examples:
  isthmus migrate --context prod --write-values values.yaml
  isthmus migrate istio-operator.yaml manifests/
  isthmus migrate istiod-values.yaml manifests/
  helm template shop ./chart | isthmus migrate - -o json";

/// What to compare.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct MigrateArgs {
    /// Files, or directories with all their subdirectories; `-` reads standard input. Without any,
    /// it reads the cluster.
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// The kubectl context of the cluster. Default: the current one.
    #[arg(long, conflicts_with = "paths")]
    pub context: Option<String>,
    /// Write the chart values to this file instead of printing them.
    #[arg(long, value_name = "FILE")]
    pub write_values: Option<PathBuf>,
}
