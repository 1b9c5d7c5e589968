//! Checks the repository against its rules: `cargo test -p multi-cluster-e2e-tidy`.
//!
//! Clippy and rustfmt check what they can (`.clippy.toml`, `[workspace.lints]`); the rest is here.
//! Each rule is a function from files or crates to [`Problem`]s, with a unit test that shows it a
//! violation. `tests/rules.rs` applies the rules to this repository. This crate builds and writes
//! nothing, and depends on no other crate of the workspace.

use std::fmt;

pub mod repository;
pub mod rules;
pub mod workspace;

/// One violation of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Path from the root of the repository, or name of a crate.
    pub location: String,
    /// Line, from 1, if the rule is about single lines.
    pub line: Option<usize>,
    /// What is wrong, and how to correct it.
    pub message: String,
}

impl Problem {
    /// A problem of a whole file or crate.
    pub fn new(location: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            location: location.into(),
            line: None,
            message: message.into(),
        }
    }

    /// A problem in one line of a file.
    pub fn in_line(path: impl Into<String>, line: usize, message: impl Into<String>) -> Self {
        Self {
            location: path.into(),
            line: Some(line),
            message: message.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.location, self.message),
            None => write!(f, "{}: {}", self.location, self.message),
        }
    }
}
