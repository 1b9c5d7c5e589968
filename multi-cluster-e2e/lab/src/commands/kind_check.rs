//! `kind-check`: tests the features of a kind lab, with real pods.

use std::path::PathBuf;
use std::process::ExitCode;

use multi_cluster_e2e_lab::kind;

use super::{Output, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct KindCheck {
    /// Output format; one line per step.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// The state directory of deploy/kind/up.sh.
    #[arg(long, value_name = "DIR", default_value = ".kind")]
    state: PathBuf,
    /// Run only this step.
    #[arg(long, value_name = "NAME")]
    step: Option<String>,
}

/// Runs the steps. Exit code 1 after the first one that fails.
pub(crate) async fn run(check: &KindCheck) -> anyhow::Result<ExitCode> {
    let shutdown = federation_kit::signal::shutdown()?;
    let passed = tokio::select! {
        passed = kind::run(&check.state, check.step.as_deref(), |result| check.output.print_step(result)) => passed?,
        _ = shutdown => {
            progress("interrupted; the current step may have left changes: recreate the lab with deploy/kind/up.sh");
            return Ok(ExitCode::from(130));
        }
    };
    if passed {
        progress("all steps passed");
        return Ok(ExitCode::SUCCESS);
    }

    let kubeconfig = check.state.join("config");
    progress(&format!(
        "a step failed, so the remaining steps were skipped; to investigate: kubectl --kubeconfig {} --context kind-east \
         get pods -A",
        kubeconfig.display()
    ));
    Ok(ExitCode::from(1))
}
