//! Host names of listeners and routes, which can stand for many names.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Longest host name (RFC 1035).
const MAX_LENGTH: usize = 253;

/// A host name in lower case; `*.` with a domain for all names below it, or `*` for all names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Hostname(String);

/// A text is no [`Hostname`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("is not a host name such as www.example.com or *.example.com")]
pub struct InvalidHostname;

impl Hostname {
    /// All names.
    pub fn any() -> Self {
        Self("*".to_owned())
    }

    /// The name, as in certificates and in Envoy's configuration.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it includes all names of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        match self.0.strip_prefix('*') {
            Some(domain) => other.0.ends_with(domain) && (other.0.len() > domain.len()),
            None => self == other,
        }
    }

    /// Itself and all wildcards that include it, the most specific first.
    pub fn covering(&self) -> impl Iterator<Item = Self> + use<'_> {
        let domains = self
            .0
            .match_indices('.')
            .filter_map(|(dot, _)| self.0.get(dot..));

        let wildcards = domains
            .map(|domain| format!("*{domain}"))
            .filter(|name| *name != self.0)
            .map(Self);
        let all = (self.0 != "*").then(Self::any);
        std::iter::once(self.clone()).chain(wildcards).chain(all)
    }

    /// The names that both include; `None` if there are none.
    pub fn common<'a>(&'a self, other: &'a Self) -> Option<&'a Self> {
        if self.covers(other) {
            Some(other)
        } else {
            if other.covers(self) { Some(self) } else { None }
        }
    }
}

impl TryFrom<String> for Hostname {
    type Error = InvalidHostname;

    fn try_from(text: String) -> Result<Self, InvalidHostname> {
        let name = text.to_ascii_lowercase();
        let labels = name.strip_prefix("*.").unwrap_or(&name);

        let is_valid = |label: &str| {
            let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            !label.is_empty()
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label.chars().all(is_allowed)
        };

        if name == "*" || (name.len() <= MAX_LENGTH && labels.split('.').all(is_valid)) {
            Ok(Self(name))
        } else {
            Err(InvalidHostname)
        }
    }
}

impl From<Hostname> for String {
    fn from(name: Hostname) -> Self {
        name.0
    }
}

impl fmt::Display for Hostname {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn name(text: &str) -> Hostname {
        text.to_owned().try_into().unwrap()
    }

    #[test]
    fn names_have_a_common_part_if_one_includes_the_other() {
        for (a, b, common) in [
            (
                "www.example.com",
                "WWW.example.com",
                Some("www.example.com"),
            ),
            ("*.example.com", "www.example.com", Some("www.example.com")),
            ("*.example.com", "a.b.example.com", Some("a.b.example.com")),
            ("*.example.com", "*.b.example.com", Some("*.b.example.com")),
            ("*", "*.example.com", Some("*.example.com")),
            ("*", "*", Some("*")),
            ("*.example.com", "example.com", None),
            ("*.example.com", "www.other-example.com", None),
            ("a.example.com", "b.example.com", None),
        ] {
            let a = name(a);
            let b = name(b);
            assert_eq!(a.common(&b).map(Hostname::as_str), common, "{a} and {b}");
            assert_eq!(b.common(&a).map(Hostname::as_str), common, "{b} and {a}");
        }
    }

    #[test]
    fn wildcards_are_listed_by_specificity() {
        let covering = |text: &str| name(text).covering().map(String::from).collect::<Vec<_>>();
        assert_eq!(covering("a.b.com"), ["a.b.com", "*.b.com", "*.com", "*"]);
        assert_eq!(covering("*.b.com"), ["*.b.com", "*.com", "*"]);
        assert_eq!(covering("*"), ["*"]);
    }

    #[test]
    fn other_texts_are_rejected() {
        for text in [
            "",
            ".",
            "a..b",
            "*a.com",
            "a.*.com",
            "-a.com",
            "a b",
            "a:80",
            "ä.com",
            &"a.".repeat(130),
        ] {
            assert_eq!(
                Hostname::try_from(text.to_owned()),
                Err(InvalidHostname),
                "{text}"
            );
        }
    }
}
