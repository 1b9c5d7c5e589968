//! `status`: shows the processes, addresses and files of a lab.

use std::process::ExitCode;

use multi_cluster_e2e_lab::state::LabState;
use multi_cluster_e2e_lab::{control, overview};

use super::{LabDir, Output, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs the command. Exit code 1 if the lab is not running.
pub(crate) async fn run(status: &Status) -> anyhow::Result<ExitCode> {
    let dir = &status.lab.dir;
    let running = control::is_running(dir).await;
    let state = LabState::read(dir)?;

    match status.output {
        Output::Json => print(&serde_json::to_string(
            &serde_json::json!({ "running": running, "lab": state }),
        )?)?,
        Output::Table if running => print(&overview::text(&state, &overview::this_program()))?,
        Output::Table => {
            let dir = dir.display();
            print(&format!(
                "The lab in {dir} has ended. To start it again: isthmus-lab up --dir {dir}"
            ))?;
        }
    }

    Ok(if running {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}
