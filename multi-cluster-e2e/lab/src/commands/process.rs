//! `stop` and `start`: one process of a running lab.

use std::process::ExitCode;

use multi_cluster_e2e_lab::control::{self, Request};

use super::{LabDir, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct Stop {
    /// The process name shown by `isthmus-lab status`, such as server-1, east-agent, west-gateway
    /// or west-echo-1.
    name: String,
    /// Kill the process immediately (SIGKILL) instead of a graceful shutdown (SIGTERM).
    #[arg(long)]
    hard: bool,
    #[command(flatten)]
    lab: LabDir,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Start {
    /// The process name shown by `isthmus-lab status`.
    name: String,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs `stop`.
pub(crate) async fn stop(stop: Stop) -> anyhow::Result<ExitCode> {
    let Stop { name, hard, lab } = stop;
    progress(&control::send(&lab.dir, &Request::Stop { name, hard }).await?);
    Ok(ExitCode::SUCCESS)
}

/// Runs `start`.
pub(crate) async fn start(start: Start) -> anyhow::Result<ExitCode> {
    let Start { name, lab } = start;
    progress(&control::send(&lab.dir, &Request::Start { name }).await?);
    Ok(ExitCode::SUCCESS)
}
