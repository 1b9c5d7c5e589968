//! Conditions on HTTP requests.

use std::collections::BTreeSet;

use agent_policy::{HttpMatch, Pattern, Text, ValueMatch};
use serde::Deserialize;

use super::fields::{Method, Token, Value};
use super::paths::PathMatch;
use crate::list::List;

/// `HTTPRouteMatch`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct HttpRouteMatch {
    path: PathMatch,
    headers: List<NamedValue, 16>,
    query_params: List<NamedValue, 16>,
    method: Option<Method>,
}

/// `HTTPHeaderMatch`, `HTTPQueryParamMatch` or `GRPCHeaderMatch`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "NamedValueFields")]
pub(super) struct NamedValue {
    name: String,
    value: Text,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedValueFields {
    #[serde(default)]
    r#type: MatchType,
    name: Token,
    value: Value,
}

/// How a text is compared.
#[derive(Debug, Default, Deserialize)]
pub(super) enum MatchType {
    #[default]
    Exact,
    RegularExpression,
}

impl TryFrom<NamedValueFields> for NamedValue {
    type Error = String;

    fn try_from(fields: NamedValueFields) -> Result<Self, String> {
        let Value(value) = fields.value;
        let value = match fields.r#type {
            MatchType::Exact => Text::Exact(value),
            MatchType::RegularExpression => {
                Text::Regex(Pattern::try_from(value).map_err(|error| format!("value {error}"))?)
            }
        };

        Ok(Self {
            name: fields.name.0,
            value,
        })
    }
}

impl From<HttpRouteMatch> for HttpMatch {
    fn from(fields: HttpRouteMatch) -> Self {
        Self {
            path: Some(fields.path.0),
            method: fields.method.map(|Method(method)| Text::Exact(method)),
            headers: headers(fields.headers),
            query: first_of_each(fields.query_params.0)
                .map(|(name, value)| (name, Some(value)))
                .collect(),
            ..Self::default()
        }
    }
}

/// Conditions on headers, whose names are not case-sensitive.
pub(super) fn headers(List(mut headers): List<NamedValue, 16>) -> Vec<(String, ValueMatch)> {
    headers
        .iter_mut()
        .for_each(|header| header.name.make_ascii_lowercase());
    first_of_each(headers)
        .map(|(name, value)| (name, ValueMatch::Is(value)))
        .collect()
}

/// The API ignores all but the first condition on the same name.
fn first_of_each(values: Vec<NamedValue>) -> impl Iterator<Item = (String, Text)> {
    let mut names = BTreeSet::new();
    let first = values
        .into_iter()
        .filter(move |value| names.insert(value.name.clone()));
    first.map(|NamedValue { name, value }| (name, value))
}
