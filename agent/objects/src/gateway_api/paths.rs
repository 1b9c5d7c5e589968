//! Paths in matches, redirects and rewrites.

use agent_policy::{Path, PathRewrite, Pattern, Text};
use serde::Deserialize;

use crate::checks;

/// Longest path, in bytes.
const MAX_PATH: usize = 1_024;

/// `HTTPPathMatch`. The default matches every path.
#[derive(Debug, Deserialize)]
#[serde(try_from = "PathMatchFields")]
pub(super) struct PathMatch(pub(super) Path);

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PathMatchFields {
    r#type: PathMatchType,
    value: String,
}

#[derive(Deserialize)]
enum PathMatchType {
    Exact,
    PathPrefix,
    RegularExpression,
}

/// `HTTPPathModifier`. A prefix has no `/` at its end, like [`Path::Segments`].
#[derive(Debug, Deserialize)]
#[serde(try_from = "PathModifierFields")]
pub(super) struct PathModifier(pub(super) PathRewrite);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct PathModifierFields {
    r#type: PathModifierType,
    replace_full_path: Option<String>,
    replace_prefix_match: Option<String>,
}

#[derive(Deserialize)]
enum PathModifierType {
    ReplaceFullPath,
    ReplacePrefixMatch,
}

impl Default for PathMatch {
    fn default() -> Self {
        Self(Path::Segments(String::new()))
    }
}

impl Default for PathMatchFields {
    fn default() -> Self {
        Self {
            r#type: PathMatchType::PathPrefix,
            value: "/".to_owned(),
        }
    }
}

impl TryFrom<PathMatchFields> for PathMatch {
    type Error = String;

    fn try_from(PathMatchFields { r#type, value }: PathMatchFields) -> Result<Self, String> {
        if let PathMatchType::RegularExpression = r#type {
            let pattern = Pattern::try_from(value).map_err(|error| format!("value {error}"))?;
            return Ok(Self(Path::Text(Text::Regex(pattern))));
        }

        check(&value)?;

        // Envoy normalizes the path of a request before it selects a rule, so that these would
        // never match.
        let mut segments = value.split('/').skip(1).peekable();
        while let Some(segment) = segments.next() {
            if matches!(segment, "." | "..") || (segment.is_empty() && segments.peek().is_some()) {
                return Err(format!(
                    "value {:?} has an empty segment, `.` or `..`",
                    checks::short(&value)
                ));
            }
        }

        if value.to_ascii_lowercase().contains("%2f") {
            return Err(format!(
                "value {:?} has an encoded slash",
                checks::short(&value)
            ));
        }

        Ok(Self(match r#type {
            PathMatchType::Exact => Path::Text(Text::Exact(value)),
            _ => Path::Segments(without_slash(&value)),
        }))
    }
}

impl TryFrom<PathModifierFields> for PathModifier {
    type Error = String;

    fn try_from(fields: PathModifierFields) -> Result<Self, String> {
        match (
            fields.r#type,
            fields.replace_full_path,
            fields.replace_prefix_match,
        ) {
            (PathModifierType::ReplaceFullPath, Some(path), None) => {
                check(&path)?;
                Ok(Self(PathRewrite::Full(path)))
            }
            (PathModifierType::ReplacePrefixMatch, None, Some(prefix)) => {
                if !prefix.is_empty() {
                    check(&prefix)?;
                }
                Ok(Self(PathRewrite::Prefix(without_slash(&prefix))))
            }
            (PathModifierType::ReplaceFullPath, ..) => {
                Err("requires replaceFullPath alone".to_owned())
            }
            (PathModifierType::ReplacePrefixMatch, ..) => {
                Err("requires replacePrefixMatch alone".to_owned())
            }
        }
    }
}

fn check(path: &str) -> Result<(), String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-/._~!$&'()*+,;=:@%".contains(c);
    if path.len() <= MAX_PATH && path.starts_with('/') && path.chars().all(allowed) {
        return Ok(());
    }
    Err(format!(
        "{:?} is not a path: begin with '/', encode special characters, and use at most {MAX_PATH} bytes",
        checks::short(path)
    ))
}

fn without_slash(path: &str) -> String {
    path.strip_suffix('/').unwrap_or(path).to_owned()
}
