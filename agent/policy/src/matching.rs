//! Conditions on HTTP requests.

use std::collections::BTreeMap;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use crate::{Client, Path, Text};

/// Conditions on a request, which must all be fulfilled. The default matches every request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpMatch {
    /// The path, without the query.
    pub path: Option<Path>,
    /// Whether upper and lower case in the path are the same.
    pub ignore_path_case: bool,
    /// `http` or `https`.
    pub scheme: Option<Text>,
    pub method: Option<Text>,
    /// The host, with its port if the client sends one.
    pub authority: Option<Text>,
    /// Headers by lower-case name, and [claims](claim_path).
    pub headers: Vec<(String, ValueMatch)>,
    /// Query parameters by name. Without a text, any value matches.
    pub query: Vec<(String, Option<Text>)>,
    /// The port to which the client connects.
    pub port: Option<u16>,
    pub client_namespace: Option<Namespace>,
    /// Labels of the client's pod.
    pub client_labels: BTreeMap<String, String>,
}

/// A condition on a header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueMatch {
    /// It exists.
    Present,
    /// It does not exist.
    Absent,
    /// It exists and matches.
    Is(Text),
    /// It does not match. A missing header counts as an empty one.
    IsNot(Text),
}

/// A request, as far as rules look at it.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The path, without the query.
    pub path: String,
    /// `http` or `https`.
    pub scheme: String,
    pub method: String,
    /// The host, with its port if the client sends one.
    pub authority: String,
    /// Headers by lower-case name.
    pub headers: BTreeMap<String, String>,
    /// Query parameters by name.
    pub query: BTreeMap<String, String>,
    /// The port to which the client connects.
    pub port: u16,
}

impl ValueMatch {
    /// Whether the value fulfils the condition.
    pub fn matches(&self, value: Option<&str>) -> bool {
        match self {
            Self::Present => value.is_some(),
            Self::Absent => value.is_none(),
            Self::Is(text) => value.is_some_and(|value| text.matches(value)),
            Self::IsNot(text) => !text.matches(value.unwrap_or_default()),
        }
    }
}

/// Whether `labels` has all labels of `selector`. An empty selector matches everything.
pub fn matches_labels(
    selector: &BTreeMap<String, String>,
    labels: &BTreeMap<String, String>,
) -> bool {
    selector
        .iter()
        .all(|(key, value)| labels.get(key) == Some(value))
}

impl HttpMatch {
    /// Whether the client fulfils the conditions.
    pub fn selects(&self, client: Client<'_>) -> bool {
        self.client_namespace
            .as_ref()
            .is_none_or(|expected| Some(expected) == client.namespace)
            && matches_labels(&self.client_labels, client.labels)
    }

    /// Whether the request fulfils all conditions, except those on the client.
    pub fn matches(&self, request: &Request) -> bool {
        let is =
            |text: &Option<Text>, value: &str| text.as_ref().is_none_or(|text| text.matches(value));
        let headers = |(name, value): &(String, ValueMatch)| {
            value.matches(request.headers.get(name).map(String::as_str))
        };
        let query = |(name, text): &(String, Option<Text>)| {
            request.query.get(name).is_some_and(|value| is(text, value))
        };

        self.path
            .as_ref()
            .is_none_or(|path| self.matches_path(path, &request.path))
            && is(&self.scheme, &request.scheme)
            && is(&self.method, &request.method)
            && is(&self.authority, &request.authority)
            && self.headers.iter().all(headers)
            && self.query.iter().all(query)
            && self.port.is_none_or(|port| port == request.port)
    }

    fn matches_path(&self, condition: &Path, path: &str) -> bool {
        if !self.ignore_path_case {
            return condition.matches(path);
        }

        let lower = |text: &str| text.to_ascii_lowercase();

        match condition {
            Path::Text(Text::Exact(text)) => {
                Path::Text(Text::Exact(lower(text))).matches(&lower(path))
            }
            Path::Text(Text::Prefix(text)) => {
                Path::Text(Text::Prefix(lower(text))).matches(&lower(path))
            }
            Path::Segments(prefix) => Path::Segments(lower(prefix)).matches(&lower(path)),
            Path::Text(Text::Regex(_)) => condition.matches(path),
        }
    }
}

/// The names that lead to a claim of a JWT, if the name of a header stands for one:
/// `@request.auth.claims.a.b` or `@request.auth.claims[a][b]`.
pub fn claim_path(header: &str) -> Option<Vec<String>> {
    let path = header.strip_prefix("@request.auth.claims")?;
    let names = match path.strip_prefix('.') {
        Some(names) => names.split("."),
        None => path.strip_prefix('[')?.strip_suffix(']')?.split("]["),
    };
    names
        .map(|name| (!name.is_empty()).then(|| name.to_owned()))
        .collect()
}
