//! `flush-nat`: makes the NAT of a cluster lose its state, as a restarted router does.

use std::process::ExitCode;

use multi_cluster_e2e_lab::control::{self, Request};

use super::{LabDir, print};

#[derive(Debug, clap::Args)]
pub(crate) struct FlushNat {
    /// The cluster behind the NAT.
    cluster: String,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs the command.
pub(crate) async fn run(FlushNat { cluster, lab }: FlushNat) -> anyhow::Result<ExitCode> {
    print(&control::send(&lab.dir, &Request::FlushNat { cluster }).await?)?;
    Ok(ExitCode::SUCCESS)
}
