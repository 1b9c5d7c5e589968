//! Changes of the path. The query remains.

use agent_envoy_api::envoy::r#type::matcher::v3::{RegexMatchAndSubstitute, RegexMatcher};
use agent_policy::{HttpMatch, Path, PathRewrite, Text};

use super::matching;

/// How Envoy changes a path.
pub(super) enum Rewrite {
    /// Replaces what the route matched.
    Prefix(String),
    Regex(RegexMatchAndSubstitute),
}

pub(super) fn rewrite(rewrite: &PathRewrite, matching: &HttpMatch) -> Rewrite {
    match rewrite {
        PathRewrite::Full(path) => substitute("^.*$".to_owned(), literal(path)),
        PathRewrite::LiteralPrefix(new) => Rewrite::Prefix(new.clone()),
        PathRewrite::Prefix(new) => prefix(new, matching),
        PathRewrite::Regex {
            pattern,
            replacement,
        } => Rewrite::Regex(RegexMatchAndSubstitute {
            pattern: Some(matching::regex(pattern)),
            substitution: replacement.clone(),
        }),
    }
}

/// Replaces whole segments, whether the prefixes end with `/` or not: with `/` instead of `/api`,
/// `/api/users` becomes `/users`, and with `/api` instead of `/`, `/users` becomes `/api/users`.
fn prefix(new: &str, matching: &HttpMatch) -> Rewrite {
    let (old, whole_segments) = match &matching.path {
        None => ("/", false),
        Some(Path::Text(Text::Prefix(old))) => (old.as_str(), false),
        Some(Path::Segments(old)) if old.is_empty() => ("/", false),
        Some(Path::Segments(old)) => (old.as_str(), true),
        // The whole path is replaced.
        Some(Path::Text(_)) => return substitute("^.*$".to_owned(), literal(new)),
    };

    let new = if whole_segments {
        new.trim_end_matches('/')
    } else {
        new
    };

    match (old.ends_with('/'), new.ends_with('/') || new.is_empty()) {
        (false, true) => {
            let case = if matching.ignore_path_case {
                "(?i)"
            } else {
                ""
            };
            let pattern = format!("^{case}{}/*", escape(old));
            substitute(pattern, literal(if new.is_empty() { "/" } else { new }))
        }
        (true, false) => Rewrite::Prefix(format!("{new}/")),
        _ => Rewrite::Prefix(new.to_owned()),
    }
}

fn substitute(regex: String, substitution: String) -> Rewrite {
    Rewrite::Regex(RegexMatchAndSubstitute {
        pattern: Some(RegexMatcher { regex }),
        substitution,
    })
}

/// A replacement without references to groups.
fn literal(text: &str) -> String {
    text.replace('\\', r"\\")
}

/// Matches the text itself.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii_punctuation() {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
