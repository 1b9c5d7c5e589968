//! Values of single fields, with the limits of the API.

use std::time::Duration;

use serde::de::{Error, IgnoredAny};
use serde::{Deserialize, Deserializer};

use crate::checks;

/// Longest value of a header, in bytes.
const MAX_VALUE: usize = 4_096;

/// A field that has no effect here. It cannot be set.
#[derive(Debug)]
pub(super) enum Unsupported {}

/// A field that is accepted without effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct WithoutEffect;

/// The name of a header or query parameter.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Token(pub(super) String);

/// The value of a header or query parameter.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Value(pub(super) String);

/// A host without a port, or the name of a rule.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Subdomain(pub(super) String);

/// An HTTP method.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Method(pub(super) String);

/// A time such as `1h30m` or `500ms`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Time(Duration);

impl<'de> Deserialize<'de> for Unsupported {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer)?;
        Err(D::Error::custom("is not supported"))
    }
}

impl<'de> Deserialize<'de> for WithoutEffect {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self)
    }
}

impl TryFrom<String> for Token {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
        if (1..=256).contains(&name.len()) && name.chars().all(allowed) {
            Ok(Self(name))
        } else {
            Err(format!(
                "{:?} is not the name of a header or parameter",
                checks::short(&name)
            ))
        }
    }
}

impl TryFrom<String> for Value {
    type Error = String;

    fn try_from(value: String) -> Result<Self, String> {
        if !(1..=MAX_VALUE).contains(&value.len()) {
            return Err(format!(
                "has {} bytes; 1 to {MAX_VALUE} are allowed",
                value.len()
            ));
        }

        match value.chars().find(|c| c.is_control() && *c != '\t') {
            Some(c) => Err(format!("has the control character {c:?}")),
            None => Ok(Self(value)),
        }
    }
}

impl TryFrom<String> for Subdomain {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        checks::subdomain(&name).map_err(|finding| finding.message)?;
        Ok(Self(name))
    }
}

impl TryFrom<String> for Method {
    type Error = String;

    fn try_from(method: String) -> Result<Self, String> {
        const METHODS: [&str; 9] = [
            "GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH",
        ];

        if METHODS.contains(&method.as_str()) {
            return Ok(Self(method));
        }

        Err(format!(
            "{:?} is not one of the methods {}",
            checks::short(&method),
            METHODS.join(", ")
        ))
    }
}

impl Time {
    /// `None` if it is zero, which means unlimited.
    pub(super) fn limit(self) -> Option<Duration> {
        if self.0.is_zero() {
            return None;
        }

        Some(self.0)
    }
}

impl TryFrom<String> for Time {
    type Error = String;

    /// One to four numbers of at most five digits, each with a unit (GEP-2257).
    fn try_from(text: String) -> Result<Self, String> {
        let mut rest = text.as_str();

        let mut total = Duration::ZERO;
        for _ in 0..4 {
            let Some((time, next)) = component(rest) else {
                break;
            };
            total += time;
            rest = next;
            if rest.is_empty() {
                return Ok(Self(total));
            }
        }

        Err(format!(
            "{:?} is not a duration such as 1h30m, 10s or 500ms",
            checks::short(&text)
        ))
    }
}

/// The first number with its unit, and the rest.
fn component(text: &str) -> Option<(Duration, &str)> {
    let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    if digits.len() > 5 {
        return None;
    }

    let number = digits.parse::<u64>().ok()?;
    let millis = [("ms", 1), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let unit = |(unit, millis): (&str, u64)| {
        Some((
            Duration::from_millis(number * millis),
            rest.strip_prefix(unit)?,
        ))
    };
    millis.into_iter().find_map(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read() {
        for (text, millis) in [
            ("0s", 0),
            ("2h30m", 9_000_000),
            ("10s30m1h", 5_410_000),
            ("100ms200ms300ms", 600),
            ("00060m", 3_600_000),
        ] {
            assert_eq!(
                Time::try_from(text.to_owned()).unwrap().0,
                Duration::from_millis(millis),
                "{text}"
            );
        }

        for text in [
            "",
            "1",
            "1m1",
            "1d",
            "-1h",
            "1.5h",
            "100000s",
            "1s1s1s1s1s",
            "s",
            "1 s",
            "1é",
        ] {
            assert!(Time::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
