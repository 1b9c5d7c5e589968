//! Arguments of `analyze`.

use std::path::PathBuf;

use agent_policy::Hostname;
use federation_model::Namespace;

use super::KubectlArgs;

/// What to analyze.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct AnalyzeArgs {
    /// Files, or directories with all their subdirectories; `-` reads standard input.
    #[arg(value_name = "PATH", default_value = ".")]
    pub paths: Vec<PathBuf>,
    /// Print SARIF 2.1.0, the format of code scanning tools.
    #[arg(long)]
    pub sarif: bool,
    /// Also read the cluster: list its Services that the labels concern, and warn if the manifests
    /// end a failover, or if their PeerAuthentications deny a client that sent plaintext within the
    /// last hour.
    #[arg(long)]
    pub live: bool,
    /// A root namespace beside isthmus-system, as in the chart value sidecars.rootNamespaces. Can
    /// be repeated.
    #[arg(long, value_name = "NAMESPACE")]
    pub root_namespace: Vec<Namespace>,
    /// Read the resources with Istio's semantics, as with the chart value semantics=istio.
    #[arg(long)]
    pub istio: bool,
    /// DNS domain of the cluster, as in the chart value clusterDomain.
    #[arg(long, value_name = "DOMAIN", value_parser = |text: &str| Hostname::try_from(text.to_owned()))]
    pub cluster_domain: Option<Hostname>,
    /// The cluster for --live.
    #[command(flatten)]
    pub cluster: KubectlArgs,
}
