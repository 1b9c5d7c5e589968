//! Istio's `StringMatch`.

use agent_policy::{Pattern, Text};
use serde::Deserialize;

/// A condition on a text. `None`: every text fulfils it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct TextMatch(pub(super) Option<Text>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    exact: Option<String>,
    prefix: Option<String>,
    regex: Option<Regex>,
}

impl TryFrom<Fields> for TextMatch {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        match (fields.exact, fields.prefix, fields.regex) {
            (None, None, None) => Ok(Self(None)),
            (Some(text), None, None) => Ok(Self(Some(Text::Exact(text)))),
            // Envoy does not accept an empty prefix.
            (None, Some(text), None) => Ok(Self((!text.is_empty()).then_some(Text::Prefix(text)))),
            (None, None, Some(Regex(text))) => Ok(Self(text)),
            _ => Err("has more than one of exact, prefix and regex"),
        }
    }
}

/// A regular expression. As in Istio, `*` matches everything.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Regex(Option<Text>);

impl TryFrom<String> for Regex {
    type Error = String;

    fn try_from(pattern: String) -> Result<Self, String> {
        match pattern.as_str() {
            "*" => Ok(Self(None)),
            // Envoy does not accept an empty expression.
            "" => Ok(Self(Some(Text::Exact(pattern)))),
            _ => match Pattern::try_from(pattern) {
                Ok(pattern) => Ok(Self(Some(Text::Regex(pattern)))),
                Err(error) => Err(error.to_string()),
            },
        }
    }
}
