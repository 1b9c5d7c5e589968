//! The command line of `isthmus-lab`: one module per command.

mod backend;
mod check;
mod completions;
mod curl;
mod dig;
mod down;
mod flush_nat;
mod kind_check;
mod link;
mod logs;
mod node_links;
mod process;
mod reaper;
mod status;
mod supervise;
mod up;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use multi_cluster_e2e_lab::check::StepResult;

/// Runs a whole clusterset on this machine, as real processes with real certificates. Needs no
/// Docker, Kubernetes or root.
#[derive(Debug, Parser)]
#[command(name = "isthmus-lab", version, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  isthmus-lab up                          3 servers; clusters east, west and south; Ctrl-C stops everything
  isthmus-lab up --detach --dir my-lab    run in the background; my-lab/ keeps the YAML and the logs
  isthmus-lab curl east http://echo.demo.svc.clusterset.local:8080/
  isthmus-lab dig east peers.demo.svc.clusterset.local A
  isthmus-lab stop server-1 --hard        kill -9; `isthmus-lab start server-1` starts it again
  isthmus-lab up --wan east-west=80ms,1%  80 ms round trip and 1 % packet loss between two clusters
  isthmus-lab link east west --down       drop all traffic between them; `--heal` restores the link
  isthmus-lab up --wan servers-servers=250ms
                                          distant servers; needs root, with which links carry real packets
  isthmus-lab up --nat west --relay south west only dials out, and south relays for the other clusters
  isthmus-lab flush-nat west              the NAT of west loses its state; needs root and nft
  isthmus-lab check                       test every feature in a temporary lab

Exit codes: 0 success; 1 the command or a check step failed; 2 invalid command line; 130 interrupted.";

/// Selects the lab that a command works on.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LabDir {
    /// The lab's directory.
    #[arg(long, value_name = "DIR", env = "ISTHMUS_LAB_DIR", default_value = up::DEFAULT_DIR)]
    dir: PathBuf,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable text.
    Table,
    /// JSON for scripts.
    Json,
}

impl Output {
    /// Prints the result of one check step.
    fn print_step(self, result: &StepResult) -> anyhow::Result<()> {
        match self {
            Self::Json => print(&serde_json::to_string(result)?),
            Self::Table => print(&result.to_string()),
        }
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a lab and run it until Ctrl-C (with --detach: until `isthmus-lab down`).
    Up(up::Up),
    /// Stop a running lab.
    Down(LabDir),
    /// Show the processes, addresses and files of a lab.
    Status(status::Status),
    /// Show the log of one process.
    Logs(logs::Logs),
    /// Stop one process.
    Stop(process::Stop),
    /// Start a stopped process again.
    Start(process::Start),
    /// Show, slow down, cut or restore the network links of a lab that was started with --wan.
    Link(link::Link),
    /// Make the NAT of a cluster lose its state, in a lab that was started with --nat.
    FlushNat(flush_nat::FlushNat),
    /// Send an HTTP GET request as a pod of a cluster would: resolved by that cluster's DNS server.
    Curl(curl::Curl),
    /// Query a cluster's DNS server.
    Dig(dig::Dig),
    /// Test every feature in a temporary lab, step by step.
    Check(check::Check),
    /// Run the same checks in a kind lab, with real pods. Create one with deploy/kind/up.sh.
    KindCheck(kind_check::KindCheck),
    /// Print a shell completion script.
    Completions(completions::Completions),
    /// Run a sample HTTP server.
    #[command(hide = true)]
    Backend(backend::Backend),
    /// Simulate the links of a kind lab on one of its nodes.
    #[command(hide = true)]
    NodeLinks(node_links::NodeLinks),
    /// Run the background process of `up --detach`.
    #[command(hide = true)]
    Supervise(up::LabOptions),
    /// Kill the processes and remove the files of a lab that was killed.
    #[command(hide = true)]
    Reaper,
}

/// Runs one command.
pub(crate) fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    if matches!(arguments.command, Command::Reaper) {
        reaper::run();
        return Ok(ExitCode::SUCCESS);
    }

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let result = runtime.block_on(dispatch(arguments.command));

    // Does not wait for a blocking read of a terminal or pipe.
    runtime.shutdown_background();
    result
}

async fn dispatch(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Up(up) => up::run(up).await,
        Command::Down(lab) => down::run(&lab).await,
        Command::Status(status) => status::run(&status).await,
        Command::Logs(logs) => logs::run(&logs).await,
        Command::Stop(stop) => process::stop(stop).await,
        Command::Start(start) => process::start(start).await,
        Command::Link(link) => link::run(&link).await,
        Command::FlushNat(flush) => flush_nat::run(flush).await,
        Command::Curl(curl) => curl::run(&curl).await,
        Command::Dig(dig) => dig::run(&dig).await,
        Command::Check(check) => check::run(&check).await,
        Command::KindCheck(check) => kind_check::run(&check).await,
        Command::Completions(completions) => completions::run(&completions),
        Command::Backend(backend) => backend::run(backend).await,
        Command::NodeLinks(links) => node_links::run(&links).await,
        Command::Supervise(options) => supervise::run(options).await,
        Command::Reaper => Ok(ExitCode::SUCCESS),
    }
}

/// Prints a line to standard output. A closed pipe (`| head`) is not an error.
fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out
        .write_all(text.as_bytes())
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush())
    {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Prints a progress message to standard error.
fn progress(message: &str) {
    // The terminal may be closed; the lab keeps running.
    let _ = writeln!(std::io::stderr(), "isthmus-lab: {message}");
}
