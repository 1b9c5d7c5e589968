//! Reports tests that this machine cannot run. The test harness cannot skip a running test.

use std::fs::OpenOptions;
use std::io::{self, Write};

use crate::path_variable;

/// Reports that the current test cannot run. The caller then returns. `reason` says what is missing
/// and how to get it.
///
/// `deploy/setup/stages.sh` names a file in `ISTHMUS_SKIP_LOG`, and prints that file at the end of
/// the run.
///
/// # Panics
/// If `ISTHMUS_REQUIRE=all`, as in CI.
#[track_caller]
pub fn skip(reason: &str) {
    let is_required = std::env::var_os("ISTHMUS_REQUIRE").is_some_and(|value| value == "all");
    assert!(!is_required, "this test cannot run: {reason}");

    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let line = format!("{package} {test}: {}\n", reason.replace('\n', " "));

    // The harness hides the output of `eprintln!` for a test that does not fail.
    io::stderr()
        .write_all(format!("SKIPPED {line}").as_bytes())
        .unwrap();

    if let Some(path) = path_variable("ISTHMUS_SKIP_LOG") {
        let mut log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(path)
            .unwrap();
        // A single write keeps the lines of parallel tests apart.
        log.write_all(line.as_bytes()).unwrap();
    }
}
