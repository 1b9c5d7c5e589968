//! `check`: tests every feature in a temporary lab.

use std::process::ExitCode;

use multi_cluster_e2e_lab::check::{self, CheckOptions};
use multi_cluster_e2e_lab::topology::Trust;

use super::{Output, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    /// Output format; one line per step.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// Fail if Envoy is not installed, instead of skipping its step.
    #[arg(long)]
    require_envoy: bool,
    /// Whether each cluster creates its own CA, or all CAs are issued by one root.
    #[arg(long, value_enum, default_value_t)]
    trust: Trust,
}

/// Runs the steps. Exit code 1 after the first one that fails.
pub(crate) async fn run(check: &Check) -> anyhow::Result<ExitCode> {
    let shutdown = federation_kit::signal::shutdown()?;
    let options = CheckOptions {
        require_envoy: check.require_envoy,
        trust: check.trust,
    };

    let passed = tokio::select! {
        passed = check::run(&options, &progress, |result| check.output.print_step(result)) => passed?,
        _ = shutdown => {
            progress("interrupted; stopping the temporary lab");
            return Ok(ExitCode::from(130));
        }
    };
    if passed {
        progress("all steps passed");
        return Ok(ExitCode::SUCCESS);
    }

    progress(
        "a step failed, so the remaining steps were skipped; to investigate, start a lab with `isthmus-lab up`",
    );
    Ok(ExitCode::from(1))
}
