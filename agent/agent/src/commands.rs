//! The subcommands of `isthmus-agent`: `check` verifies the environment of an agent, `coredns`
//! edits the CoreDNS configuration of the cluster, `capture` redirects the connections of pods on a
//! node, `clean-up` runs after an uninstallation, `name-server` answers public DNS queries.
//! Without a subcommand, the process runs the agent.
//!
//! Exit codes: 0 success, 1 problems found or command failed, 2 check not possible or invalid
//! command line.

mod capture;
mod check;
mod clean_up;
mod coredns;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use federation_kit::build_info;
use federation_kit::daemon::Daemon;

use crate::config::Config;
use crate::{app, name_server};

/// Exit code: problems were found, or the command failed.
const PROBLEMS: u8 = 1;
/// Exit code: the check was not possible, or the command line is invalid.
const UNKNOWN: u8 = 2;

#[derive(Debug, Parser)]
#[command(
    name = "isthmus-agent",
    about = "Commands for operators; `isthmus-agent --help` describes the agent itself"
)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Check whether an agent with this configuration can run here, and show what is missing
    Check(check::CheckArgs),
    /// Configure CoreDNS to forward names under clusterset.local to the agent
    Coredns(coredns::CoreDnsArgs),
    /// Redirect the connections of pods on this node to their sidecars
    Capture(capture::CaptureArgs),
    /// Remove the stub zone after an uninstallation; runs in a pod
    CleanUp(clean_up::CleanUpArgs),
}

const AGENT: Daemon = Daemon {
    name: "isthmus-agent",
    about: "Publishes the exports of a cluster, and configures gateways, proxies and DNS for its imports",
    examples: app::EXAMPLES,
};

/// Runs the subcommand on the command line, or the agent.
pub fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let is_subcommand = args.get(1).is_some_and(|first| {
        ["check", "coredns", "capture", "clean-up"]
            .iter()
            .any(|name| first == name)
    });

    if is_subcommand {
        run(args)
    } else if args.get(1).is_some_and(|first| first == "name-server") {
        name_server::DAEMON.run_subcommand(federation_kit::config::load, name_server::start)
    } else {
        AGENT.run(Config::load, app::start)
    }
}

fn run(args: Vec<OsString>) -> ExitCode {
    let command = CommandLine::command().version(build_info::version());
    let matches = match command.try_get_matches_from(args) {
        Ok(matches) => matches,
        Err(message) => {
            // Printing fails only if the output was closed.
            let _ = message.print();
            return if message.use_stderr() {
                ExitCode::from(UNKNOWN)
            } else {
                ExitCode::SUCCESS
            };
        }
    };

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();

    let (runtime, command_line) = match (runtime, CommandLine::from_arg_matches(&matches)) {
        (Ok(runtime), Ok(command_line)) => (runtime, command_line),
        (Err(error), _) => return failed(&error),
        (_, Err(error)) => return failed(&error),
    };

    match command_line.command {
        Command::Check(args) => runtime.block_on(check::run(&args)),
        Command::Coredns(args) => runtime.block_on(coredns::run(&args)),
        Command::Capture(args) => runtime.block_on(capture::run(args)),
        Command::CleanUp(args) => runtime.block_on(clean_up::run(&args)),
    }
}

fn failed(error: &(dyn std::error::Error + 'static)) -> ExitCode {
    eprintln!("isthmus-agent: {}", federation_kit::exit::chain(error));
    ExitCode::from(UNKNOWN)
}
