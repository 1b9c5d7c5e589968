//! The result of one check step.

use std::fmt;

use serde::Serialize;

/// The result of one check step: one line of output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StepResult {
    /// The name of the step.
    pub step: &'static str,
    /// Whether it passed.
    pub ok: bool,
    /// What it observed, or why it failed.
    pub observed: String,
}

impl StepResult {
    /// The result of a step that returned `outcome`.
    pub(crate) fn new(step: &'static str, outcome: anyhow::Result<String>) -> Self {
        match outcome {
            Ok(observed) => Self {
                step,
                ok: true,
                observed,
            },
            Err(error) => Self {
                step,
                ok: false,
                observed: format!("{error:#}"),
            },
        }
    }
}

impl fmt::Display for StepResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {:<17} {}",
            if self.ok { "ok  " } else { "FAIL" },
            self.step,
            self.observed
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_step_ok_and_observed() {
        let result = StepResult::new("dns", Err(anyhow::anyhow!("inner").context("outer")));
        let json = serde_json::to_string(&result).unwrap();
        assert_eq!(
            json,
            r#"{"step":"dns","ok":false,"observed":"outer: inner"}"#
        );
    }
}
