//! The east-west gateway of a cluster.

use std::process::ExitCode;

use east_west_gateway_gateway::app::Gateway;
use east_west_gateway_gateway::config::Config;
use federation_kit::daemon::{Daemon, Process};

/// The allocator of glibc keeps the memory of closed connections. This one returns it; see
/// [`memory`].
///
/// [`memory`]: east_west_gateway_data_path::memory
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXAMPLES: &str = r#"Examples:
  isthmus-gateway --config /etc/isthmus/gateway.toml
  isthmus-gateway --config gateway.toml --check-config
  isthmus-gateway --config gateway.toml --log-format json --log-level info,east_west_gateway_gateway=debug

Configuration file for a gateway on the same machine as the agent:
  name = "east-gateway-1"
  agent = "unix:/run/isthmus/agent.sock"
  data_dir = "/var/lib/isthmus/gateway"
  listen = "0.0.0.0:15443"
  http_listen = "127.0.0.1:15020"

Configuration file in a pod (the name defaults to the pod's name):
  agent = "https://isthmus-agent.isthmus-system.svc:15012"
  agent_ca = "/etc/isthmus/ca/ca.pem"                              # the agent creates it; the gateway waits for it
  agent_token_file = "/var/run/secrets/tokens/isthmus-agent"       # audience isthmus-agent
  data_dir = "/var/lib/isthmus"
  http_listen = "0.0.0.0:15020"                                    # the kubelet probes /livez and /readyz
  [egress]
  listen = ["0.0.0.0", "::"]                                       # default: all addresses

Exit codes: 0 stopped on request, 64 invalid command line or configuration, 69 port in use or address
not available, 70 internal error, 74 data directory not usable."#;

fn main() -> ExitCode {
    Daemon {
        name: "isthmus-gateway",
        about: "Carries service traffic between the clusters of a clusterset over mTLS",
        examples: EXAMPLES,
    }
    .run(Config::load, async |config, process: &Process| {
        let gateway = Gateway::bind(&config, process, std::io::stdout()).await?;
        gateway.run(process);
        Ok(())
    })
}
