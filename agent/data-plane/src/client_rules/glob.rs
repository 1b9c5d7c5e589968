//! Texts with a wildcard.

use serde::{Deserialize, Serialize};

/// A text that can have one `*`, at its beginning or end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Glob {
    /// This text.
    Exact(String),
    /// Texts that begin with this one.
    Prefix(String),
    /// Texts that end with this one.
    Suffix(String),
    /// All texts except the empty one.
    Any,
}

impl Glob {
    /// Whether a text matches.
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(exact) => text == exact,
            Self::Prefix(start) => text.starts_with(start.as_str()),
            Self::Suffix(end) => text.ends_with(end.as_str()),
            Self::Any => !text.is_empty(),
        }
    }

    /// The same text in lower case.
    #[must_use]
    pub fn to_lowercase(&self) -> Self {
        match self {
            Self::Exact(text) => Self::Exact(text.to_ascii_lowercase()),
            Self::Prefix(text) => Self::Prefix(text.to_ascii_lowercase()),
            Self::Suffix(text) => Self::Suffix(text.to_ascii_lowercase()),
            Self::Any => Self::Any,
        }
    }
}

impl TryFrom<String> for Glob {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let glob = if text == "*" {
            Self::Any
        } else if let Some(prefix) = text.strip_suffix('*') {
            Self::Prefix(prefix.to_owned())
        } else if let Some(suffix) = text.strip_prefix('*') {
            Self::Suffix(suffix.to_owned())
        } else {
            Self::Exact(text.clone())
        };

        match &glob {
            // It would match nothing, and a policy that refuses would then refuse no client.
            Self::Exact(rest) | Self::Prefix(rest) | Self::Suffix(rest) if rest.contains('*') => {
                Err(format!(
                    "{text:?} has another * than one at its beginning or end"
                ))
            }
            _ => Ok(glob),
        }
    }
}

impl From<Glob> for String {
    fn from(glob: Glob) -> Self {
        match glob {
            Glob::Exact(text) => text,
            Glob::Prefix(text) => format!("{text}*"),
            Glob::Suffix(text) => format!("*{text}"),
            Glob::Any => "*".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_are_at_the_beginning_or_end() {
        for (text, matching, other) in [
            ("a.b", "a.b", "acb"),
            ("a/*", "a/b", "a"),
            ("*.b", "a.b", "ab"),
            ("*", "a", ""),
        ] {
            let glob = Glob::try_from(text.to_owned()).unwrap();
            assert!(glob.matches(matching) && !glob.matches(other), "{text}");
            assert_eq!(String::from(glob), text);
        }

        for text in ["*/ns/shop/*", "a*b", "**"] {
            assert!(Glob::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
