//! `isthmus-node`: the proxy for the ambient pods of one node. It has listeners and a certificate
//! for each of them.
//!
//! Reading order: `app` → `agent` (configuration and certificates) → `reconciler` → `sandbox`
//! (rules and listeners of a pod) → `outbound` → `session` → `inbound` → `late_detection` →
//! `application` → `connection` → `refusals` → `traffic`. `ownership` coordinates two processes
//! during an upgrade. `self_test`, `setup`, `cni` and `probes` prepare the node. On a virtual machine,
//! `machine` replaces the reconciler.

mod agent;
mod app;
mod application;
mod cni;
mod config;
mod connection;
mod datagram_filter;
mod denials;
mod handshake;
mod handshake_limit;
mod inbound;
mod late_detection;
mod listener;
mod machine;
mod outbound;
mod ownership;
mod probes;
mod reconciler;
mod refusals;
mod sandbox;
mod self_test;
mod session;
mod setup;
mod state;
mod stream;
mod traffic;
mod wait;
mod waypoint;

use std::process::ExitCode;

use federation_kit::daemon::Daemon;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXAMPLES: &str = "Examples:
  isthmus-node --config /etc/isthmus/node.toml --drain-seconds 300
  isthmus-node join token.json   adds this virtual machine to the mesh
  isthmus-node leave             removes it again
  isthmus-node setup --config /etc/isthmus/node.toml   in a second pod: does all that needs hostPID
  isthmus-node wait              in an init container: exits when the node proxy has written the rules of the pod

The DaemonSet isthmus-node runs it if the chart value ambient.enabled is true, or
sidecars.capture is `node`.

Exit codes: 0 stopped on request, 64 invalid command line or configuration, 69 port in use or no access to the
processes of the node, 70 internal error, 74 directory not usable.";

fn main() -> ExitCode {
    match std::env::args_os().nth(1).unwrap_or_default().to_str() {
        Some("wait") => return wait::run(),
        Some("setup") => {
            return setup::process::DAEMON
                .run_subcommand(federation_kit::config::load, setup::process::start);
        }
        Some("join" | "leave") => return machine::setup::run(),
        _ => {}
    }

    Daemon {
        name: "isthmus-node",
        about: "Adds mTLS and authorization to the ambient pods of a node, or to a virtual machine",
        examples: EXAMPLES,
    }
    .run(federation_kit::config::load, app::start)
}
