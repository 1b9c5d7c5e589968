//! Locates errors in a TOML file.

use std::fmt;

/// Position of an error in a configuration file, as far as it is known.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Location {
    /// Line and column in characters, both starting at 1.
    pub position: Option<(usize, usize)>,
    /// Dotted path of the key: `ca.cert`.
    pub key: Option<String>,
}

impl Location {
    pub(super) const fn unknown() -> Self {
        Self {
            position: None,
            key: None,
        }
    }

    pub(super) fn key(key: impl Into<String>) -> Self {
        Self {
            position: None,
            key: Some(key.into()),
        }
    }

    /// The location of byte `offset` in `text`.
    pub(super) fn at(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let line = before.matches('\n').count() + 1;
        let column = before.get(line_start..).unwrap_or_default().chars().count() + 1;

        let current = text
            .get(line_start..)
            .unwrap_or_default()
            .lines()
            .next()
            .unwrap_or_default();

        let key = key_of_line(current).map(|key| match table_before(before) {
            Some(table) if !current.trim_start().starts_with('[') => format!("{table}.{key}"),
            _ => key.to_owned(),
        });

        Self {
            position: Some((line, column)),
            key,
        }
    }
}

/// The key that a line sets, or the table that it opens. The continuation lines of a multi-line
/// value have none.
fn key_of_line(line: &str) -> Option<&str> {
    let line = line.trim();
    if let Some(table) = table_name(line) {
        return Some(table);
    }

    let key = line.split_once('=')?.0.trim();
    let is_allowed = |c: char| c.is_alphanumeric() || "_-.\"' ".contains(c);
    if !key.is_empty() && key.chars().all(is_allowed) {
        Some(key)
    } else {
        None
    }
}

fn table_before(text: &str) -> Option<&str> {
    text.lines().rev().find_map(|line| table_name(line.trim()))
}

/// Returns `a.b` for `[a.b]` and `[[a.b]]`. Array values such as `["x"],` are not tables.
fn table_name(line: &str) -> Option<&str> {
    let line = line.split('#').next().unwrap_or_default().trim();
    let inner = line.strip_prefix('[')?.strip_suffix(']')?;
    let name = inner
        .strip_prefix('[')
        .and_then(|inner| inner.strip_suffix(']'))
        .unwrap_or(inner)
        .trim();

    let is_allowed = |c: char| c.is_alphanumeric() || "_-.".contains(c);
    if !name.is_empty() && name.chars().all(is_allowed) {
        Some(name)
    } else {
        None
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((line, column)) = self.position {
            write!(f, ":{line}:{column}")?;
        }
        if let Some(key) = &self.key {
            write!(f, ": `{key}`")?;
        }
        Ok(())
    }
}
