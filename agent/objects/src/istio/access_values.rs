//! Trust domains, ports and paths in policies, and the headers for authorizers.

use std::collections::BTreeMap;

use agent_policy::{Glob, Text, glob_regex};
use serde::Deserialize;
use serde_json::json;

use super::headers::Changes;
use super::values::Port;

/// Checks headers that Envoy is to set: their names, and the variables in their values.
pub fn check_headers(headers: &BTreeMap<String, String>) -> Result<(), String> {
    Changes::deserialize(json!({ "set": headers }))
        .map(drop)
        .map_err(|error| error.to_string())
}

/// A trust domain, which can end with `*`, as the principals of its clients.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct TrustDomainText(pub(super) Vec<Glob>);

impl TryFrom<String> for TrustDomainText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        const LOCAL: &str = "cluster.local";

        if text.is_empty() || text.contains('/') {
            return Err(format!("{text:?} is not a trust domain"));
        }

        let of_domain = |name: &str| Glob::Prefix(format!("{name}/"));
        Ok(Self(match Glob::try_from(text)? {
            Glob::Exact(name) => vec![of_domain(&name)],
            Glob::Prefix(start) if LOCAL.starts_with(&start) => {
                vec![Glob::Prefix(start), of_domain(LOCAL)]
            }
            Glob::Suffix(_) => {
                return Err(
                    "a * at the beginning is not supported: list the trust domains".to_owned(),
                );
            }
            wildcard => vec![wildcard],
        }))
    }
}

/// A port as text.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct PortText(pub(super) Port);

impl TryFrom<String> for PortText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number: i64 = text
            .parse()
            .map_err(|_| format!("{text:?} is not a port number"))?;
        Port::try_from(number).map(Self)
    }
}

/// A path with `*` at its beginning or end, or with the templates `{*}` for one segment and `{**}`
/// for any number.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct PathText(pub(crate) Text);

impl TryFrom<String> for PathText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let pattern = if text.contains('{') {
            let rest = text.replace("{**}", "").replace("{*}", "");
            if rest.contains(['{', '}', '*']) {
                return Err(format!(
                    "{text:?} has another template than {{*}} and {{**}}"
                ));
            }

            let parts = text
                .split("{**}")
                .map(|part| part.split("{*}").map(regex::escape).collect::<Vec<_>>());
            parts
                .map(|parts| parts.join("[^/]+"))
                .collect::<Vec<_>>()
                .join(".*")
        } else {
            match Glob::try_from(text)? {
                Glob::Exact(exact) => return Ok(Self(Text::Exact(exact))),
                Glob::Prefix(prefix) => return Ok(Self(Text::Prefix(prefix))),
                glob => glob_regex(&glob, "."),
            }
        };

        let pattern = pattern
            .try_into()
            .map_err(|error: agent_policy::PatternError| error.to_string())?;
        Ok(Self(Text::Regex(pattern)))
    }
}

/// A path of an AuthorizationPolicy. Istio reads each further `*` literally, although its author
/// probably means a wildcard.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct PolicyPath {
    pub(super) text: Text,
    /// The error for such a `*`. It counts where the literal reading would allow more than a
    /// wildcard.
    pub(super) doubt: Option<String>,
}

impl TryFrom<String> for PolicyPath {
    type Error = String;

    fn try_from(path: String) -> Result<Self, String> {
        match PathText::try_from(path.clone()) {
            Ok(PathText(text)) => Ok(Self { text, doubt: None }),
            Err(error) if path.contains('{') || path.starts_with('*') => Err(error),
            Err(error) => {
                let prefix = path.strip_suffix('*').map(String::from);
                Ok(Self {
                    text: prefix.map_or(Text::Exact(path), Text::Prefix),
                    doubt: Some(error),
                })
            }
        }
    }
}
