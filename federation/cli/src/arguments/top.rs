//! Arguments of `top`.

use clap::{Args, ValueEnum};
use federation_model::graph::{Grouping, TimeRange};
use federation_model::{ClusterId, Namespace};

pub(super) const EXAMPLES: &str = "\
Examples:
  isthmus top                             # all workloads of all clusters
  isthmus top services -n shop --watch
  isthmus top --edges --sort failed       # which client fails at which server
  isthmus top namespaces --range 24h -o json";

/// What `top` shows.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct TopArgs {
    /// What a row stands for: workloads, services or namespaces.
    #[arg(default_value = "workloads")]
    pub grouping: Grouping,
    /// Only this namespace.
    #[arg(short, long)]
    pub namespace: Option<Namespace>,
    /// Only traffic from or to this cluster.
    #[arg(long)]
    pub cluster: Option<ClusterId>,
    /// Show one row for each pair of client and server.
    #[arg(long)]
    pub edges: bool,
    /// Time range: 1m, 15m, 1h or 24h.
    #[arg(long, default_value = "1m")]
    pub range: TimeRange,
    /// Order of the rows, the highest value first.
    #[arg(long, value_enum, default_value_t = TopOrder::Rate)]
    pub sort: TopOrder,
    /// Update the output every five seconds, until Ctrl-C.
    #[arg(short, long)]
    pub watch: bool,
}

/// The order of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TopOrder {
    /// Requests and connections per minute.
    Rate,
    /// Share of failures.
    Failed,
    /// The 95th percentile of the latency.
    Latency,
}
