//! Arguments of `inject` and `proxy`.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};

const STATUS_EXAMPLES: &str = "\
Examples:
  isthmus proxy status
  isthmus proxy status --context kind-east -o json";

const CONFIG_EXAMPLES: &str = "\
Examples:
  isthmus proxy config web-7d5mw -n shop clusters
  isthmus proxy config web-7d5mw -n shop | less";

const LOG_LEVEL_EXAMPLE: &str = "\
Example:
  isthmus proxy log-level web-7d5mw -n shop debug";

/// Selects a cluster. These commands run `kubectl`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct KubectlArgs {
    /// Context of the kubeconfig. Default: the current one.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// System namespace.
    #[arg(long, value_name = "NAMESPACE", default_value = "isthmus-system")]
    pub system_namespace: String,
}

/// What to add sidecars to.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct InjectArgs {
    /// File with manifests; `-` reads standard input.
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    pub filename: PathBuf,
    /// File with the settings of the cluster. Default: the ConfigMap isthmus-ca, where the agent
    /// publishes them.
    #[arg(long, value_name = "FILE")]
    pub settings: Option<PathBuf>,
    /// The cluster.
    #[command(flatten)]
    pub cluster: KubectlArgs,
}

/// Selects the sidecar of a pod.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct PodArgs {
    /// Name of the pod.
    pub pod: String,
    /// Namespace of the pod.
    #[arg(short, long, value_name = "NAMESPACE", default_value = "default")]
    pub namespace: String,
    /// Context of the kubeconfig. Default: the current one.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
}

/// A part of Envoy's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Section {
    /// Services that the pod has connected to, and fixed destinations.
    Clusters,
    /// How connections are accepted.
    Listeners,
    /// How requests are routed.
    Routes,
    /// Addresses behind the clusters.
    Endpoints,
    /// Certificates and CAs, without private keys.
    Secrets,
}

/// Subcommands of `proxy`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = STATUS_EXAMPLES)]
pub enum ProxyCommand {
    /// List the Envoys of a cluster, and whether they use the current configuration.
    #[command(after_help = STATUS_EXAMPLES)]
    Status {
        /// The cluster.
        #[command(flatten)]
        cluster: KubectlArgs,
    },
    /// Print the configuration of a pod's sidecar as JSON.
    #[command(after_help = CONFIG_EXAMPLES)]
    Config {
        /// The pod.
        #[command(flatten)]
        pod: PodArgs,
        /// The part to print. Default: everything.
        section: Option<Section>,
    },
    /// Set the log level of a pod's sidecar until it restarts.
    #[command(after_help = LOG_LEVEL_EXAMPLE)]
    LogLevel {
        /// The pod.
        #[command(flatten)]
        pod: PodArgs,
        /// trace, debug, info, warning, error, critical or off.
        #[arg(value_parser = ["trace", "debug", "info", "warning", "error", "critical", "off"])]
        level: String,
    },
}
