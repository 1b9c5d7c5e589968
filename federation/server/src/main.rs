//! Starts a federation server from its configuration file.

use std::process::ExitCode;

use federation_kit::daemon::Daemon;

/// mimalloc, because memory is often freed on another thread than it was allocated on, and glibc
/// locks for that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const SERVER: Daemon = Daemon {
    name: "isthmus-server",
    about: "A federation server: replicates the catalog of a clusterset with its peers",
    examples: "\
Examples:
  isthmus-server --config server.toml
  isthmus-server --config server.toml --check-config
  isthmus-server --config server.toml --log-format json --log-level info,federation_raft=debug

Example configuration:
  id = 1
  clusterset = \"lab\"
  data_dir = \"/var/lib/isthmus\"
  api_listen = \"0.0.0.0:7400\"
  raft_listen = \"0.0.0.0:7401\"
  http_listen = \"127.0.0.1:7402\"
  ca = { cert = \"ca.pem\", key = \"ca.key\" }
  members = [
    { id = 1, api = \"s1.example:7400\", raft = \"s1.example:7401\" },
    { id = 2, api = \"s2.example:7400\", raft = \"s2.example:7401\" },
    { id = 3, api = \"s3.example:7400\", raft = \"s3.example:7401\" },
  ]

To add a server, or to replace one that lost its data, set
  join = true
and list the new server and the existing ones as members. Then run: isthmus members add

Limits per cluster, and the memory limit of this server (defaults shown; memory_bytes has no default):
  [limits]
  exports = 5_000
  endpoints = 50_000
  bytes = 67_108_864
  changes_per_second = 500
  changes_burst = 5_000
  bytes_per_second = 4_194_304
  streams = 8
  memory_bytes = 1_073_741_824",
};

fn main() -> ExitCode {
    federation_server::run(SERVER)
}
