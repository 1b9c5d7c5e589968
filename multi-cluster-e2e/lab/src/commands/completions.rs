//! `completions`: prints a shell completion script.

use std::process::ExitCode;

use clap::CommandFactory;

use super::{Arguments, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Completions {
    /// The shell that will load the script.
    shell: clap_complete::Shell,
}

/// Runs the command.
pub(crate) fn run(completions: &Completions) -> anyhow::Result<ExitCode> {
    let mut script = Vec::new();
    clap_complete::generate(
        completions.shell,
        &mut Arguments::command(),
        "isthmus-lab",
        &mut script,
    );

    print(String::from_utf8_lossy(&script).trim_end())?;
    Ok(ExitCode::SUCCESS)
}
