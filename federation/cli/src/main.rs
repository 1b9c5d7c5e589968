//! `isthmus`: the operator's command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    federation_cli::run(federation_cli::Arguments::from_process())
}
