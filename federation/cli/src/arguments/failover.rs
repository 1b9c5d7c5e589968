//! Arguments of `failover`.

use clap::Subcommand;
use federation_model::failover::scenario::Scenario;
use federation_model::{ClusterId, ServiceId};

use super::values::{parse_seconds, parse_service};

const FAILOVER_EXAMPLES: &str = "\
Examples:
  isthmus failover simulate 'down(east)'
  isthmus failover rehearse east --check 'curl -fsS https://shop.example/health'";

const SIMULATE_EXAMPLES: &str = "\
Examples:
  isthmus failover simulate 'down(east)'
  isthmus failover simulate 'drained(south), ready(east/demo/whoami)=0%' --service demo/whoami
  isthmus failover simulate 'drained(west/demo/whoami), drained(east/zone=eu-west-1a)'
  isthmus failover simulate 'rtt(east,south)=180ms'
  isthmus failover simulate 'cut(east,west)'";

const REHEARSE_EXAMPLE: &str = "\
Example:
  isthmus failover rehearse east --check 'curl -fsS --max-time 2 https://shop.example/health' --over 2m --hold 10m --slowest 500

The check runs repeatedly as `sh -c COMMAND`. It fails if it exits with a code other than 0 or takes more than ten seconds.";

/// Subcommands of `failover`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = FAILOVER_EXAMPLES)]
pub enum FailoverCommand {
    /// Show how traffic and load would shift in a scenario, without changing anything.
    ///
    /// Uses the measured traffic, or assumes equal traffic if there is none. Fails if a service
    /// would have no healthy endpoints for a client cluster. A cluster that would exceed its
    /// capacity is only a warning.
    #[command(after_help = SIMULATE_EXAMPLES)]
    Simulate {
        /// Events that happen at the same time: down(C), drained(C), drained(C/NS/NAME),
        /// drained(C/zone=Z), ready(C)=N%, ready(C/NS/NAME)=N%, rtt(C,C)=Nms or cut(C,C). C is a
        /// cluster.
        #[arg(value_name = "SCENARIO")]
        scenario: Scenario,
        /// Simulate this service only.
        #[arg(long, value_parser = parse_service)]
        service: Option<ServiceId>,
    },
    /// Drain a cluster while a check runs, then undrain it.
    ///
    /// Undrains the cluster immediately if the check fails or is too slow, or on Ctrl-C. If the
    /// command is killed, the drain expires one minute after its planned end.
    #[command(after_help = REHEARSE_EXAMPLE)]
    Rehearse(RehearseArgs),
}

/// Arguments of `failover rehearse`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct RehearseArgs {
    /// Cluster to drain.
    pub cluster: ClusterId,
    /// Shell command that succeeds while the application is healthy.
    #[arg(long, value_name = "COMMAND")]
    pub check: String,
    /// Time over which traffic is drained, and later restored.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_seconds)]
    pub over: u64,
    /// How long the cluster stays drained.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_seconds)]
    pub hold: u64,
    /// Number of failed checks to tolerate.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub failures: u32,
    /// Highest acceptable 95th percentile of the check's duration, in milliseconds [default: no
    /// limit].
    #[arg(long, value_name = "MILLIS")]
    pub slowest: Option<u64>,
}
