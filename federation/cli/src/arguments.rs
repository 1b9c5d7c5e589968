//! Command-line arguments and help texts. One file per verb with subcommands.

mod access;
mod analyze;
mod authz;
mod ca;
mod dashboard;
mod dns;
mod drain;
mod drain_target;
mod explain;
mod failover;
mod gitops;
mod help;
mod machine;
mod members;
mod migrate;
mod network_policies;
mod period;
mod proxy;
mod recovery;
mod setup;
mod snapshot;
mod target;
mod token;
mod top;
mod trust;
mod values;

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use federation_model::{ClusterId, ServiceId};

pub use self::access::{AllowArgs, LoginArgs};
pub use self::analyze::AnalyzeArgs;
pub use self::authz::AuthzCommand;
pub use self::ca::{BundleFormat, CaCommand, CaOwnerArgs, OutputArgs};
pub use self::dashboard::DashboardArgs;
pub use self::dns::{DnsCommand, GrantArgs, NameServerArg, ZoneArgs};
pub use self::drain::{DrainArgs, ScopeArgs, UndrainArgs};
pub use self::drain_target::DrainTarget;
pub use self::explain::{ExplainArgs, RequestArgs};
pub use self::failover::{FailoverCommand, RehearseArgs};
pub use self::gitops::{GitopsCommand, GitopsInitArgs, NamedCluster};
pub use self::machine::{MachineCommand, MachineTokenArgs};
pub use self::members::MembersCommand;
pub use self::migrate::MigrateArgs;
pub use self::network_policies::NetworkPoliciesArgs;
pub use self::period::{PeriodArgs, TransfersArgs};
pub use self::proxy::{InjectArgs, KubectlArgs, PodArgs, ProxyCommand, Section};
pub use self::recovery::{PromoteArgs, RecoverArgs};
pub use self::setup::{
    ChartArgs, ClustersArgs, GatherArgs, InstallArgs, JoinArgs, NewClusterArgs, ProbeCommand,
    UninstallArgs, UpgradeArgs,
};
pub use self::snapshot::SnapshotCommand;
pub use self::target::{Target, TargetArgs};
pub use self::token::{TokenCommand, TokenFormat};
pub use self::top::{TopArgs, TopOrder};
pub use self::trust::{ClustersCommand, RotateClustersetArgs, TrustCommand};
use self::values::parse_seconds;
pub(crate) use self::values::parse_service;
use crate::setup::checks::Check;

const EXAMPLES: &str = "\
Examples:
  # Connect two Kubernetes clusters
  isthmus install --context east
  isthmus join --context west

  # Check the health of servers and clusters
  isthmus status

  # Show where requests from cluster east to a service are routed, and why
  isthmus explain echo.demo --from east

  # Move traffic away from cluster west over five minutes
  isthmus drain west --over 5m

  # Rebuild the federation servers after the loss of their region
  isthmus recover --context west

  # Create a join token for a new cluster
  isthmus token create --cluster north --format secret | kubectl apply -f -

Environment variables:
  ISTHMUS_HOME      default of --home
  ISTHMUS_SERVERS   default of --servers
  ISTHMUS_IDENTITY  default of --identity
  ISTHMUS_AGENTS    default of --agents

Exit codes:
  0  success
  1  the request was rejected, or the reported state is not healthy
  2  invalid arguments or files
  3  no server could be reached
  4  the servers rejected the certificate, or its role
  5  the requested object does not exist

Use \"isthmus COMMAND --help\" for the options and examples of a command.";

const STATUS_EXAMPLES: &str = "\
Examples:
  isthmus status
  isthmus status -o json
  isthmus status --agents west,south   # without servers, and without --home";

const CHECK_EXAMPLES: &str = "\
Examples:
  isthmus check
  isthmus check --wait 2m              # in a pipeline, after a change
  isthmus check --connectivity         # also send requests between all clusters
  isthmus check --connectivity --skip-check dns
  isthmus check --critical-only -o json";

const TRAFFIC_EXAMPLES: &str = "\
Examples:
  isthmus traffic
  isthmus traffic echo.demo --from east";

const SERVICES_EXAMPLES: &str = "\
Examples:
  isthmus services
  isthmus services --all            # also those that no cluster exports any more
  isthmus services -o json";

const LATENCY_EXAMPLES: &str = "\
Examples:
  isthmus latency
  isthmus latency -o json   # with the 90th and 99th percentiles";

const AUDIT_EXAMPLES: &str = "\
Examples:
  isthmus audit --last 20
  isthmus audit --follow -o json";

const ANALYZE_EXAMPLES: &str = "\
Examples:
  isthmus analyze deploy/
  kustomize build . | isthmus analyze -
  isthmus analyze --sarif . > isthmus.sarif    # for code scanning

The codes in brackets are stable.";

const INJECT_EXAMPLES: &str = "\
Examples:
  isthmus inject -f deployment.yaml | kubectl apply -f -
  kustomize build . | isthmus inject --settings east.json > manifests.yaml";

const LOGOUT_EXAMPLE: &str = "\
Example:
  isthmus logout";

const VERSION_EXAMPLE: &str = "\
Example:
  isthmus version";

const COMPLETIONS_EXAMPLE: &str = "\
Example:
  source <(isthmus completions bash)";

/// Install and operate a clusterset: inspect its clusters and services, and manage traffic, trust
/// and the federation servers.
#[derive(Debug, Parser)]
#[command(name = "isthmus", version = crate::verbs::version::with_commit(), after_help = EXAMPLES)]
pub struct Arguments {
    /// Server addresses and credentials.
    #[command(flatten, next_help_heading = help::GLOBAL_OPTIONS)]
    pub connection: ConnectionArgs,
    /// Output format.
    #[arg(short, long, value_enum, global = true, default_value_t = Format::Table, help_heading = help::GLOBAL_OPTIONS)]
    pub output: Format,
    /// The command to run.
    #[command(subcommand)]
    pub verb: Verb,
}

/// Server addresses and credentials.
#[derive(Debug, Clone, clap::Args)]
pub struct ConnectionArgs {
    /// Federation servers, tried in this order.
    #[arg(
        long,
        global = true,
        env = "ISTHMUS_SERVERS",
        value_name = "HOST:PORT,...",
        value_delimiter = ','
    )]
    pub servers: Vec<String>,
    /// Directory with the operator's certificate (cert.pem, key.pem) and the clusterset's CA
    /// (ca.pem). Default: that of `isthmus login`, or else that of `isthmus install`.
    #[arg(long, global = true, env = "ISTHMUS_IDENTITY", value_name = "DIR")]
    pub identity: Option<PathBuf>,
    /// Directory in which `install` saves the CA and the clusters of one clusterset. It supplies
    /// --servers and --identity. Default: ~/.config/isthmus.
    #[arg(long, global = true, env = "ISTHMUS_HOME", value_name = "DIR")]
    pub home: Option<PathBuf>,
    /// The agents to use while no federation server has a quorum: contexts of the kubeconfig, or
    /// the IP:PORT of status pages. Default: the clusters in --home.
    #[arg(
        long,
        global = true,
        env = "ISTHMUS_AGENTS",
        value_name = "CONTEXT,...",
        value_delimiter = ','
    )]
    pub agents: Vec<String>,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Table,
    /// One JSON document.
    Json,
}

/// Commands.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum Verb {
    /// Create a clusterset: install its first federation server, agents and east-west gateways in
    /// one cluster.
    ///
    /// Checks the cluster first, creates the CA, and saves it in --home. Run it again after an
    /// interruption, or to change chart values. Needs kubectl and helm.
    Install(InstallArgs),
    /// Add a cluster to the clusterset, and test requests between it and another cluster.
    ///
    /// Checks the cluster first. Run it again after an interruption, to change chart values, or to
    /// add a federation server.
    Join(JoinArgs),
    /// Upgrade clusters to the release of this binary.
    ///
    /// Saves a backup and upgrades the federation servers one by one. Then it upgrades the CRDs,
    /// agents and east-west gateways of each cluster, and lists the pods with an old sidecar. Run
    /// it again after an interruption.
    Upgrade(UpgradeArgs),
    /// Replace lost federation servers with a new one, from what the surviving clusters have
    /// stored.
    ///
    /// Keeps members, removals, revocations, grants and drains. Needs a kubeconfig, and either
    /// --home or the recovery key that `install` has saved. The old servers stop when they return.
    /// Run it again after an interruption. If a tool applies the chart from Git, the command says what
    /// to commit, and waits for the sync.
    Recover(RecoverArgs),
    /// Write a repository and Secrets for Argo CD, Flux or Terraform, without contacting a cluster.
    #[command(subcommand)]
    Gitops(GitopsCommand),
    /// Remove a cluster from the clusterset, and Isthmus from the cluster.
    ///
    /// Refuses while pods have a sidecar, or if the other clusters would lose their federation
    /// servers or their quorum.
    Uninstall(UninstallArgs),
    /// Write an archive for a bug report: status, resources, events and logs, without secrets.
    ///
    /// It reads no Secret into the archive, and redacts keys, tokens, environment variables and the
    /// values of headers.
    Gather(GatherArgs),
    /// Get a certificate for some hours, with your name and role in a Kubernetes cluster.
    ///
    /// The cluster authenticates you with your kubeconfig, and its RBAC rules decide the role. An
    /// administrator must have allowed that with `isthmus clusters allow CLUSTER --logins ROLE`.
    /// Later commands use the certificate, which is saved in --home.
    Login(LoginArgs),
    /// Delete the certificate of `isthmus login`.
    #[command(after_help = LOGOUT_EXAMPLE)]
    Logout,
    /// Runs in the pods of `check --connectivity`.
    #[command(subcommand, hide = true)]
    Probe(ProbeCommand),
    /// Show the health of the federation servers and clusters.
    #[command(after_help = STATUS_EXAMPLES)]
    Status,
    /// Fail while there are problems: exit code 1, each with its cause and the next command.
    ///
    /// `status` shows the same problems and succeeds.
    #[command(after_help = CHECK_EXAMPLES)]
    Check {
        /// Wait up to this time until there are no problems.
        #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
        wait: Option<u64>,
        /// Ignore warnings.
        #[arg(long)]
        critical_only: bool,
        /// Also start small pods in each cluster. They test DNS, TCP, UDP and mTLS between all
        /// clusters, and the webhook, a sidecar and an ambient pod where these are enabled.
        #[arg(long)]
        connectivity: bool,
        /// Skip a check of --connectivity: dns, import, webhook, sidecar, ambient or socket-lb. Can
        /// be repeated.
        #[arg(
            long = "skip-check",
            value_name = "NAME",
            value_delimiter = ',',
            requires = "connectivity",
            hide_possible_values = true
        )]
        skipped: Vec<Check>,
        /// The clusters for --connectivity.
        #[command(flatten)]
        clusters: ClustersArgs,
    },
    /// Show the traffic to imported services within the last minute: rates, failures and latencies.
    #[command(after_help = TRAFFIC_EXAMPLES)]
    Traffic {
        /// Service: echo.demo, demo/echo or echo.demo.svc.clusterset.local. All services if absent.
        #[arg(value_parser = parse_service)]
        service: Option<ServiceId>,
        /// Client cluster. All clusters if absent.
        #[arg(long, value_name = "CLUSTER")]
        from: Option<ClusterId>,
    },
    /// Show the round-trip times between the east-west gateways of all clusters.
    #[command(after_help = LATENCY_EXAMPLES)]
    Latency,
    /// Show rate, failures, latency and mTLS by workload, as in the dashboard's graph.
    ///
    /// Rates count requests, and connections for TCP. Without the chart value telemetry.enabled,
    /// only traffic to imported services is known.
    #[command(after_help = top::EXAMPLES)]
    Top(TopArgs),
    /// List past and ongoing problems, with the clients that they hit and the changes around them.
    ///
    /// Each server records the last seven days by itself, while it runs.
    #[command(after_help = period::INCIDENTS_EXAMPLES)]
    Incidents(PeriodArgs),
    /// Show the bytes that crossed clusters and regions, by service and pair of clusters.
    ///
    /// These are the bytes of the applications, without the overhead of TLS and TCP.
    #[command(after_help = period::TRANSFERS_EXAMPLES)]
    Transfers(TransfersArgs),
    /// Open the dashboard, or print a sign-in link to it.
    ///
    /// If `install` or `join` has started the server, and this machine cannot reach its dashboard,
    /// the command forwards a port of 127.0.0.1 until Ctrl-C, and opens the browser. Otherwise, it
    /// prints the link and exits.
    ///
    /// The link works once, within a few minutes, and only on the server that issued it. The
    /// session lasts eight hours.
    Dashboard(DashboardArgs),
    /// List clusters with their lease, traffic, location and gateways, limit one, or remove one.
    Clusters {
        /// Subcommand; `list` if absent.
        #[command(subcommand)]
        command: Option<ClustersCommand>,
    },
    /// List exported services with their VIP, ports and exporting clusters.
    ///
    /// Pods use a ClusterIP instead of the VIP. `kubectl get serviceimports` shows these addresses.
    #[command(after_help = SERVICES_EXAMPLES)]
    Services {
        /// Include services that no cluster exports any more. They keep their VIP for up to a day.
        #[arg(long)]
        all: bool,
    },
    /// Explain how requests from a cluster, from a pod with a sidecar, or to a Gateway are routed.
    ///
    /// With --from, fails if the service is not reachable from that cluster. With --pod, lists the
    /// HTTP routes; with --method, --path or --header, shows what happens to this request.
    #[command(after_help = explain::EXAMPLES)]
    Explain(ExplainArgs),
    /// Explain DNS answers, and manage global hosts: public names that several clusters serve.
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Move traffic away from a cluster, or from one of its services, zones or gateways.
    ///
    /// New requests from all clusters, including the drained one, go to other clusters. Open
    /// connections may continue, unless --close-after is given. The servers reject a drain that
    /// would leave a client without a target. The command fails if the drain is aborted or replaced
    /// while it waits. A gateway takes only --over and --detach.
    ///
    /// Without a quorum, it writes a TrafficOverride to each cluster that it reaches.
    #[command(after_help = drain::DRAIN_EXAMPLES)]
    Drain(DrainArgs),
    /// Restore normal traffic to a cluster, or to one of its services, zones or gateways.
    ///
    /// Each drain ends separately: undraining a cluster leaves its drained services, zones and
    /// gateways as they are.
    #[command(after_help = drain::UNDRAIN_EXAMPLES)]
    Undrain(UndrainArgs),
    /// Make a cluster the active exporter of a service that fails over manually.
    ///
    /// Raises the annotation isthmus.dev/term of its ServiceExport, with or without servers. The
    /// cluster that was active closes its connections.
    Promote(PromoteArgs),
    /// List the drains, with their traffic, expiry and remaining connections.
    #[command(after_help = drain::DRAINS_EXAMPLES)]
    Drains,
    /// Simulate or rehearse failover between clusters.
    #[command(subcommand)]
    Failover(FailoverCommand),
    /// List, add, promote or remove federation servers.
    Members {
        /// Subcommand; `list` if absent.
        #[command(subcommand)]
        command: Option<MembersCommand>,
    },
    /// Show the audit log, oldest change first.
    ///
    /// The servers keep 8,192 records of each kind: actions of users, logins and denied calls,
    /// changes of CAs, of exports, and of endpoints.
    #[command(after_help = AUDIT_EXAMPLES)]
    Audit {
        /// Only show changes after this number.
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        after: u64,
        /// Only show this many of the latest changes.
        #[arg(long, value_name = "COUNT", default_value_t = 100)]
        last: usize,
        /// Keep printing new changes until interrupted. With -o json, prints one document per line.
        #[arg(long, conflicts_with = "last")]
        follow: bool,
    },
    /// Save, inspect or restore backups of the catalog.
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Show and manage trust domains: CA rotation, revocation and SPIFFE federation.
    Trust {
        /// Subcommand; `status` if absent.
        #[command(subcommand)]
        command: Option<TrustCommand>,
    },
    /// Create and inspect CAs and certificates in local files, without contacting a server.
    #[command(subcommand)]
    Ca(CaCommand),
    /// Validate manifests before they are applied. Needs no server and no cluster.
    ///
    /// Fails if there are errors. Objects of Istio and of the Gateway API that have no effect are
    /// warnings. Routing rules are compared with the Services and DestinationRules in the same
    /// files.
    #[command(after_help = ANALYZE_EXAMPLES)]
    Analyze(AnalyzeArgs),
    /// Compare an Istio installation with Isthmus, and derive chart values from it. Changes
    /// nothing.
    ///
    /// Each resource is the same, differs, is unsupported, or is not needed. Fails if one is
    /// unsupported, or if a file does not parse.
    #[command(after_help = migrate::EXAMPLES)]
    Migrate(MigrateArgs),
    /// Inspect authorization for the services of a cluster.
    #[command(subcommand)]
    Authz(AuthzCommand),
    /// Add sidecars to the pods of manifests, and print the result.
    ///
    /// Namespaces with the label isthmus.dev/inject=enabled need this only if their pods must not
    /// depend on the webhook.
    #[command(after_help = INJECT_EXAMPLES)]
    Inject(InjectArgs),
    /// Print the NetworkPolicies that a namespace with default deny needs for imports, exports and
    /// proxies.
    ///
    /// It prints only those of a direction that the namespace denies. Run it again when exports or
    /// the addresses of east-west gateways change.
    #[command(after_help = network_policies::EXAMPLES)]
    NetworkPolicies(NetworkPoliciesArgs),
    /// Show the Envoys of a cluster and their configuration.
    #[command(subcommand)]
    Proxy(ProxyCommand),
    /// Add virtual machines to a cluster.
    #[command(subcommand)]
    Machine(MachineCommand),
    /// Create, list and revoke join tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Show the version of this binary and, if reachable, of a server.
    #[command(after_help = VERSION_EXAMPLE)]
    Version,
    /// Print a shell completion script.
    #[command(after_help = COMPLETIONS_EXAMPLE)]
    Completions {
        /// Shell.
        shell: clap_complete::Shell,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn arguments_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn every_command_has_an_example() {
        fn check(command: &clap::Command) {
            let help = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(
                help.contains("Example"),
                "{} --help has no example",
                command.get_name()
            );

            command
                .get_subcommands()
                .filter(|command| !command.is_hide_set())
                .for_each(check);
        }

        check(&Arguments::command());
    }
}
