//! Arguments of `drain`, `undrain` and `drains`.

use federation_model::{DrainScope, ServiceId, Zone};

use super::DrainTarget;
use super::values::{parse_seconds, parse_service, parse_thousandths};

pub(super) const DRAIN_EXAMPLES: &str = "\
Examples:
  isthmus drain west --dry-run                 # show where the traffic would go
  isthmus drain west --over 5m
  isthmus drain west --over 5m --for 2h --abort-on-errors 1%
  isthmus drain west --service shop/web --close-after 30s
  isthmus drain west --zone us-west-1a
  isthmus drain west --service shop/db --fence
  isthmus drain 192.0.2.7:15443                # one east-west gateway";

pub(super) const UNDRAIN_EXAMPLES: &str = "\
Examples:
  isthmus undrain west --over 5m
  isthmus undrain west --service shop/web
  isthmus undrain 192.0.2.7:15443";

pub(super) const DRAINS_EXAMPLES: &str = "\
Examples:
  isthmus drains
  isthmus drains -o json";

/// Arguments of `drain`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct DrainArgs {
    /// Cluster name, or gateway address as shown by `isthmus clusters`. If clusters share a private
    /// address: CLUSTER/ADDRESS.
    #[arg(value_name = "CLUSTER|GATEWAY")]
    pub target: DrainTarget,
    /// The part of the cluster.
    #[command(flatten)]
    pub scope: ScopeArgs,
    /// Time over which traffic is moved, in even steps.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_seconds)]
    pub over: u64,
    /// End the drain this long after its start. The traffic then returns as slowly as it left.
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_seconds)]
    pub expires_after: Option<u64>,
    /// Let the servers return the traffic at once if the failed calls of a service rise by more
    /// than this part of its calls, for example 1%. The command waits 15 s longer, and fails after
    /// an abort.
    #[arg(long, value_name = "PERCENT", value_parser = parse_thousandths)]
    pub abort_on_errors: Option<u32>,
    /// Accept that --abort-on-errors sees only the failed connections of HTTP clients without a
    /// proxy, and not their failed requests.
    #[arg(long, requires = "abort_on_errors")]
    pub connection_errors_only: bool,
    /// Send no traffic there even if no other exporter remains. Without this option, it stays the
    /// last resort of clients that have no healthy exporter.
    #[arg(long)]
    pub fence: bool,
    /// Close the remaining connections through the cluster's east-west gateways this long after the
    /// last step, and wait until they are closed.
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    pub close_after: Option<u64>,
    /// Change nothing: show how the measured traffic would shift, and fail if the drain would be
    /// rejected.
    #[arg(long)]
    pub dry_run: bool,
    /// Drain even if the clients in a cluster lose their last target for a service.
    #[arg(long)]
    pub force: bool,
    /// Return immediately instead of waiting until the drain is complete.
    #[arg(long)]
    pub detach: bool,
}

/// Arguments of `undrain`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct UndrainArgs {
    /// Cluster name or gateway address.
    #[arg(value_name = "CLUSTER|GATEWAY")]
    pub target: DrainTarget,
    /// The part of the cluster.
    #[command(flatten)]
    pub scope: ScopeArgs,
    /// Time over which traffic is restored, in even steps.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_seconds)]
    pub over: u64,
    /// Return immediately instead of waiting until traffic is restored.
    #[arg(long)]
    pub detach: bool,
}

/// The part of a cluster that a drain covers.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct ScopeArgs {
    /// Only this exported service of the cluster: echo.demo or demo/echo.
    #[arg(long, value_parser = parse_service, conflicts_with = "zone")]
    pub service: Option<ServiceId>,
    /// Only the cluster's exported endpoints in this zone.
    #[arg(long)]
    pub zone: Option<Zone>,
}

impl ScopeArgs {
    /// The whole cluster if no argument is given.
    pub fn to_scope(&self) -> DrainScope {
        let service = self.service.clone().map(DrainScope::Service);
        service
            .or_else(|| self.zone.clone().map(DrainScope::Zone))
            .unwrap_or_default()
    }
}
