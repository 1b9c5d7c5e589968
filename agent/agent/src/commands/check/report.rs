//! Prints the result of each step.

use std::io::Write;

use serde_json::json;

use super::Output;

/// Prints each result immediately, and remembers whether all steps succeeded.
#[derive(Debug)]
pub(super) struct Report {
    output: Output,
    ok: bool,
}

impl Report {
    pub(super) fn new(output: Output) -> Self {
        Self { output, ok: true }
    }

    /// Reports a step. `observed` contains the result and, after a failure, the next step.
    pub(super) fn step(&mut self, step: &str, ok: bool, observed: impl Into<String>) {
        self.ok &= ok;
        let observed = observed.into();
        let line = match self.output {
            Output::Text => format!(
                "{} {step}: {observed}",
                if ok { "ok     " } else { "MISSING" }
            ),
            Output::Json => json!({"step": step, "ok": ok, "observed": observed}).to_string(),
        };

        // A closed pipe (`| head`) is no failure; `println!` would panic.
        let _ = writeln!(std::io::stdout(), "{line}");
    }

    pub(super) fn is_ok(&self) -> bool {
        self.ok
    }
}
