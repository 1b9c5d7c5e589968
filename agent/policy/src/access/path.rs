//! Path conditions that hold however the application decodes a path.
//!
//! Sidecars forward paths unchanged. Applications decode `%61`, and some also decode `%2F`, merge
//! slashes, accept backslashes or drop `;parameters`. A condition that denies matches if any of
//! these readings does, and one that grants access only if all do.

use super::MatchEffect;
use crate::{Pattern, Text};

/// Paths with a dot segment or a zero byte in any reading. They can resolve to any other path, so
/// they are denied where policies depend on paths.
pub const AMBIGUOUS_PATH: &str =
    r"(?i).*(?:(?:/|\\|%2f|%5c)(?:\.|%2e){1,2}(?:(?:/|\\|%2f|%5c|;|%3b).*)?|%00.*)";

const SEPARATOR: &str = r"(?:/|\\|%2[fF]|%5[cC])";
const PARAMETERS: &str = "(?:;[^/]*)?";
/// The wildcards in the patterns of policies.
const SEGMENT: &str = "[^/]+";
const ANY: &str = ".*";
const NOT_EMPTY: &str = ".+";

/// The condition that a proxy checks for a path of a policy.
pub fn path_condition(path: &Text, effect: MatchEffect) -> Text {
    let pattern = match path {
        _ if effect == MatchEffect::Restricts => any_reading(path),
        Text::Exact(_) | Text::Prefix(_) => return path.clone(),
        Text::Regex(pattern) => all_readings(pattern.as_str()),
    };
    Text::Regex(Pattern::trusted(pattern))
}

/// A regular expression for the paths that match in at least one reading.
pub fn any_reading(path: &Text) -> String {
    let pattern = match path {
        Text::Exact(text) => regex::escape(text),
        Text::Prefix(text) => regex::escape(text) + ANY,
        Text::Regex(pattern) => pattern.as_str().to_owned(),
    };

    let spellings = |token| match token {
        SEGMENT | ANY | NOT_EMPTY => token.to_owned(),
        "/" => format!("(?:{PARAMETERS}{SEPARATOR})+"),
        _ => literal_bytes(token)
            .into_iter()
            .map(byte_spellings)
            .collect(),
    };
    tokens(&pattern).map(spellings).collect::<String>() + PARAMETERS
}

fn all_readings(pattern: &str) -> String {
    let mut tokens = tokens(pattern).peekable();

    let mut narrowed = String::new();
    while let Some(token) = tokens.next() {
        narrowed.push_str(match token {
            SEGMENT => r"(?:[^/\\;%]|%[^25/]|%2[^fF/]|%5[^cC/])+",
            // `/admin;.css` must not match `*.css`.
            ANY if tokens.peek().is_some() => "[^;]*",
            _ => token,
        });
    }

    narrowed
}

/// Splits a pattern into wildcards and characters, which can be escaped or percent-encoded.
fn tokens(mut pattern: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let wildcard = [SEGMENT, ANY, NOT_EMPTY]
            .into_iter()
            .find(|wildcard| pattern.starts_with(wildcard));

        let length = match (wildcard, pattern.chars().next()?) {
            (Some(wildcard), _) => wildcard.len(),
            (None, '\\') => 2,
            (None, _) if percent_decode(pattern).is_some() => 3,
            (None, character) => character.len_utf8(),
        };

        let (token, rest) = pattern.split_at_checked(length)?;
        pattern = rest;
        Some(token)
    })
}

fn percent_decode(text: &str) -> Option<u8> {
    u8::from_str_radix(text.strip_prefix('%')?.get(..2)?, 16).ok()
}

fn literal_bytes(token: &str) -> Vec<u8> {
    percent_decode(token).map_or_else(
        || token.strip_prefix('\\').unwrap_or(token).into(),
        |byte| vec![byte],
    )
}

fn byte_spellings(byte: u8) -> String {
    format!(r"(?:\x{byte:02x}|(?i:%{byte:02x}))")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Text {
        Text::Regex(Pattern::trusted(text.to_owned()))
    }

    #[test]
    fn path_is_denied_in_any_reading_and_allowed_only_in_all() {
        let admin = Text::Prefix("/admin".to_owned());
        let keys = Text::Exact("/a.b/my%20ké".to_owned());
        let user = pattern("/users/[^/]+");
        let styles = pattern(r".*\.css");

        // Whether it matches in a DENY policy, and in an ALLOW policy.
        for (condition, path, expected) in [
            (&admin, "/admin/a%2Fb", [true, true]),
            (&admin, "/%61d%6Din", [true, false]),
            (&admin, "//admin", [true, false]),
            (&admin, "/%2fadmin", [true, false]),
            (&admin, "/;a/admin", [true, false]),
            (&admin, "/files/a%2Fadmin", [false, false]),
            (&keys, r"/a%2Eb;v=1\my%20k%C3%a9;x", [true, false]),
            (&keys, "/axb/my%20k%C3%A9", [false, false]),
            (&user, "/users/a%20b", [true, true]),
            (&user, "/users/a%2Fkeys", [true, false]),
            (&user, "/users/a/keys", [false, false]),
            (&styles, "/a/b.css", [true, true]),
            (&styles, "/admin;.css", [true, false]),
        ] {
            let matches = [MatchEffect::Restricts, MatchEffect::Grants]
                .map(|effect| path_condition(condition, effect).matches(path));
            assert_eq!(matches, expected, "{path}");
        }
    }

    #[test]
    fn only_dot_segments_and_zero_bytes_are_ambiguous() {
        for path in [
            "/a/../b",
            "/a/.",
            "/a/%2E%2e%2Fb",
            "/a/..;/b",
            r"/a\..\b",
            "/a%00",
        ] {
            assert!(pattern(AMBIGUOUS_PATH).matches(path), "{path}");
        }

        for path in [
            "/",
            "/a%2Fb",
            "/a//b",
            "/.well-known/a",
            "/a%2Eb",
            "/a/...",
            "/a../b",
        ] {
            assert!(!pattern(AMBIGUOUS_PATH).matches(path), "{path}");
        }
    }
}
