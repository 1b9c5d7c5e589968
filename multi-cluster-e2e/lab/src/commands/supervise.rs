//! `supervise` (hidden): the background process of `up --detach`. It writes progress to standard
//! output until the lab is up, and nothing afterwards, because the reader has exited by then.

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::up::{self, LabOptions};

/// The last line of output: the lab is up.
pub(crate) const READY: &str = "ready";

/// Runs the command.
pub(crate) async fn run(options: LabOptions) -> anyhow::Result<ExitCode> {
    let detached = Arc::new(AtomicBool::new(false));
    let progress = {
        let detached = Arc::clone(&detached);
        move |message: &str| {
            if !detached.load(Ordering::Relaxed) {
                write_line(message);
            }
        }
    };

    let ready = |_: &_| {
        write_line(READY);
        detached.store(true, Ordering::Relaxed);
        Ok(())
    };

    let result = up::run_lab(&options, &progress, ready).await;
    if let Err(error) = &result {
        progress(&format!("{error:#}"));
    }

    result
}

/// Ignores a closed pipe: the lab starts even if `up --detach` was interrupted.
fn write_line(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}
