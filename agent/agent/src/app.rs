//! Assembles the agent from its parts. It serves the last known good view of the federation until
//! it reaches a server.
//!
//! This module only opens the parts and connects them. Each duty has its own module in the crate.
//!
//! Reading order: `agent` (start) → `source` → `federation` (join, publish, watch) → `kubernetes`.

mod agent;
mod federation;
mod kubernetes;
mod source;

use federation_kit::daemon::Process;
use federation_kit::exit::Failure;

use crate::config::Config;

pub use agent::{Addresses, Agent};

/// The examples in `--help`.
pub const EXAMPLES: &str = r#"Examples:
  isthmus-agent --config agent.toml
  isthmus-agent --config agent.toml --check-config
  isthmus-agent --config agent.toml --log-format json --log-level info,agent_agent=debug
  isthmus-agent check --config agent.toml                  # checks permissions, CRDs, objects and servers
  isthmus-agent coredns apply --config agent.toml          # forwards clusterset.local from CoreDNS to the agent
  curl http://127.0.0.1:15014/status

A configuration:
  cluster = "east"
  clusterset = "lab"
  network = "east"                  # default: the name of the cluster
  region = "eu"                     # optional
  zone = "eu-1"                     # optional: for endpoints without a zone
  data_dir = "/var/lib/isthmus-agent"
  vip_view = "127.241.0.0/16"       # optional: local range for the VIPs of the federation
  ip_families = ["IPv4"]            # default: both

  [join]
  servers = ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"]
  token_file = "/etc/isthmus/join-token"

  [source]
  files = "/etc/isthmus/objects"

  [local]
  listen = "unix:/run/isthmus/agent.sock"
  mesh = false                      # true: standalone Envoys follow routes and policies

  [dns]
  listen = "127.0.0.1:15053"
  upstream = ["10.96.0.10:53"]

  [http]
  listen = "127.0.0.1:15014"

  [[gateways]]
  address = "192.0.2.1:15443"       # address for other clusters
  zone = "eu-1"
  weight = 1

  [ca]                              # optional
  cert = "/etc/isthmus/ca/cert-chain.pem"    # CA of this cluster; default: the agent creates one
  key = "/etc/isthmus/ca/ca-key.pem"
  leaf_seconds = 86400              # lifetime of the certificates that it issues

  [[workloads]]                     # certificate files for processes without a proxy
  namespace = "demo"
  service_account = "echo"
  directory = "/run/isthmus/echo"   # cert.pem, key.pem, bundle.pem

On Kubernetes, instead of [source] and [[gateways]]:
  [source.kubernetes]
  kubeconfig = "/etc/isthmus/kubeconfig"   # default: the pod's service account
  context = "kind-east"                    # default: the current context
  namespace = "isthmus-system"             # default: POD_NAMESPACE
  gateway_service = "isthmus-gateway"      # the local east-west gateways
  write = true                             # run the MCS controller; false: read only
  manage_coredns = false                   # add clusterset.local to the configuration of CoreDNS, and keep it there
  restart_coredns = false                  # restart the CoreDNS pods for that, instead of waiting for a reload
  check_dns = true                         # report a problem if the cluster's DNS does not forward clusterset.local

  [gateway]
  egress_ports = "16000-24999"             # ports of the gateways for imports

  [control]                                # gateway control over TLS, for gateways in other pods
  listen = "0.0.0.0:15012"
  gateway_accounts = ["isthmus-system/isthmus-gateway"]
  ca_config_map = "isthmus-ca"

  [replicas]                               # several agents for this cluster; the holder of a Lease writes
  listen = "0.0.0.0:15013"                 # for the other replicas
  name = "agent-1"                         # default: POD_NAME

  [sidecars]                               # sidecars for pods
  proxy_image = "envoyproxy/envoy:distroless-v1.40.2"
  capture_image = "isthmus:0.5.0"          # contains nft
  outbound_traffic_policy = "ALLOW_ANY"    # REGISTRY_ONLY: they connect only to Services and pods of the mesh
  webhook = "0.0.0.0:15017"                # adds them to new pods

  [sidecars.authorizers.opa]               # decides about requests, for AuthorizationPolicies with the action CUSTOM
  service = "opa/opa:9191"
  protocol = "grpc"                        # or http, with path_prefix, request_headers, forwarded_headers and refusal_headers
  timeout_millis = 600
  allow_on_failure = false                 # requests are denied if there is no answer
"#;

/// Starts the agent and returns once it is a member of the federation.
///
/// # Errors
/// If the agent cannot start, with a matching exit code: for example a port in use, a data
/// directory of another cluster, or a rejected token.
pub async fn start(config: Config, process: &Process) -> Result<(), Failure> {
    Agent::bind(config, process).await?.run(process).await
}
