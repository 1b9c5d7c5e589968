//! Conditions on text.

mod re2;

use std::fmt;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// Longest regular expression, in bytes.
const MAX_PATTERN: usize = 1_024;
/// Largest compiled regular expression, in bytes.
const MAX_COMPILED: usize = 256 * 1024;

/// A condition on a text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Text {
    /// It is this text.
    Exact(String),
    /// It begins with this text.
    Prefix(String),
    /// The whole text matches.
    Regex(Pattern),
}

/// A condition on a path, without the query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Path {
    /// Compares text: the prefix `/a` matches `/ab`.
    Text(Text),
    /// Compares whole segments: `/a` matches `/a` and `/a/b`, but not `/ab`. Has no `/` at its end;
    /// empty matches all.
    Segments(String),
}

/// A valid regular expression in the syntax of RE2, which Envoy uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(String);

/// A regular expression cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PatternError(String);

impl Text {
    /// Whether the text fulfils the condition.
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(exact) => exact == text,
            Self::Prefix(prefix) => text.starts_with(prefix),
            Self::Regex(pattern) => pattern.matches(text),
        }
    }
}

impl Path {
    /// Whether the path fulfils the condition.
    pub fn matches(&self, path: &str) -> bool {
        match self {
            Self::Text(text) => text.matches(path),
            Self::Segments(prefix) => path
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        }
    }
}

impl Pattern {
    /// An expression that was built from valid parts.
    pub(crate) fn trusted(pattern: String) -> Self {
        Self(pattern)
    }

    /// The expression.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn matches(&self, text: &str) -> bool {
        // Built patterns can be larger than those of users.
        compile(&self.0, usize::MAX).is_ok_and(|regex| regex.is_match(text))
    }
}

/// Matches only the whole text, as Envoy does.
fn compile(pattern: &str, limit: usize) -> Result<Regex, PatternError> {
    let compiled = RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(limit)
        .build();

    compiled.map_err(|error| {
        PatternError(
            error
                .to_string()
                .lines()
                .last()
                .unwrap_or_default()
                .to_owned(),
        )
    })
}

impl TryFrom<String> for Pattern {
    type Error = PatternError;

    fn try_from(pattern: String) -> Result<Self, PatternError> {
        if pattern.len() > MAX_PATTERN {
            return Err(PatternError(format!("has more than {MAX_PATTERN} bytes")));
        }
        re2::check(&pattern).map_err(PatternError)?;
        compile(&pattern, MAX_COMPILED)?;
        Ok(Self(pattern))
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.0
    }
}

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "is not a regular expression in RE2 syntax: {}",
            self.0.trim_start_matches("error: ")
        )
    }
}

impl std::error::Error for PatternError {}
