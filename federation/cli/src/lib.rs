//! The operator's command line, `isthmus`: queries and manages the federation servers, as text or
//! JSON.
//!
//! Owns the commands, their output format (programs rely on the JSON), exit codes and error
//! messages. Never prints or overwrites a private key, and writes only the requested output to
//! standard output.
//!
//! Reading order: [`arguments`] → [`client`] → [`verbs`] (one file per command) → [`output`] and
//! [`failure`]. `setup` has the steps of the commands that install, and `home` what they save.
//! `kubernetes` and `values` have the types of the objects and chart values that the commands read.
//!
//! Tests: parsers and small reports next to the code; snapshots of all reports in `tests/it`;
//! against real servers in `multi-cluster-e2e/scenarios`.

pub mod arguments;
pub mod catalog;
pub mod client;
mod confirmation;
mod diagnose;
mod enforcement;
pub mod failure;
mod home;
mod input;
mod json;
mod kubectl;
mod kubernetes;
mod label_inventory;
mod manual;
mod migration;
pub mod output;
mod saved_login;
mod setup;
pub mod survivors;
mod values;
pub mod verbs;

use std::process::ExitCode;

pub use arguments::Arguments;

use failure::Failure;

/// Runs one command and returns its exit code.
pub fn run(arguments: Arguments) -> ExitCode {
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::from_io)
        .and_then(|runtime| {
            let outcome = runtime.block_on(verbs::run(arguments));
            // A DNS lookup that timed out must not delay the exit.
            runtime.shutdown_background();
            outcome
        });

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // Ignored if standard error is closed: the exit code still reports the failure.
            let _ =
                std::io::Write::write_all(&mut std::io::stderr(), failure.to_string().as_bytes());
            ExitCode::from(failure.exit_code())
        }
    }
}
