//! Istio's `CorsPolicy`.

use agent_policy::{Cors, Text};
use serde::Deserialize;

use super::text_match::TextMatch;
use super::values::{Line, Time};
use crate::list::List;

/// Maximum number of entries of one list.
const MAX_ENTRIES: usize = 100;

/// What browsers may do on pages of other origins.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct CorsPolicy {
    /// Deprecated.
    allow_origin: List<Line, MAX_ENTRIES>,
    allow_origins: List<Origin, MAX_ENTRIES>,
    allow_methods: List<Line, MAX_ENTRIES>,
    allow_headers: List<Line, MAX_ENTRIES>,
    expose_headers: List<Line, MAX_ENTRIES>,
    max_age: Option<Time>,
    allow_credentials: Option<bool>,
    unmatched_preflights: UnmatchedPreflights,
}

#[derive(Deserialize)]
#[serde(try_from = "TextMatch")]
struct Origin(Text);

impl TryFrom<TextMatch> for Origin {
    type Error = &'static str;

    fn try_from(TextMatch(text): TextMatch) -> Result<Self, Self::Error> {
        text.map(Self)
            .ok_or("matches every origin; use exact: \"*\" if that is intended")
    }
}

/// What happens to preflight requests of other origins.
#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum UnmatchedPreflights {
    #[default]
    #[serde(alias = "UNSPECIFIED")]
    Forward,
    Ignore,
}

impl From<CorsPolicy> for Cors {
    fn from(policy: CorsPolicy) -> Self {
        let texts = |list: List<Line, MAX_ENTRIES>| list.0.into_iter().map(|Line(text)| text);
        let mut origins: Vec<_> = policy
            .allow_origins
            .0
            .into_iter()
            .map(|Origin(text)| text)
            .collect();

        if origins.is_empty() {
            origins = texts(policy.allow_origin).map(Text::Exact).collect();
        }

        Self {
            origins,
            methods: texts(policy.allow_methods).collect(),
            headers: texts(policy.allow_headers).collect(),
            expose: texts(policy.expose_headers).collect(),
            max_age: policy.max_age.map(|Time(time)| time),
            credentials: policy.allow_credentials.unwrap_or_default(),
            forwards_others: policy.unmatched_preflights == UnmatchedPreflights::Forward,
        }
    }
}
