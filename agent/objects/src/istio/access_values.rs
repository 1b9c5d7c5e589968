//! Ports and paths in policies.

use agent_policy::{Glob, Text, glob_regex};
use serde::Deserialize;

use super::values::Port;

/// A port as text.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct PortText(pub(super) Port);

impl TryFrom<String> for PortText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number: i64 = text.parse().map_err(|_| format!("{text:?} is not a port number"))?;
        Port::try_from(number).map(Self)
    }
}

/// A path with `*` at its beginning or end, or with the templates `{*}` for one segment and `{**}` for any number.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct PathText(pub(crate) Text);

impl TryFrom<String> for PathText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let pattern = if text.contains('{') {
            let rest = text.replace("{**}", "").replace("{*}", "");
            if rest.contains(['{', '}', '*']) {
                return Err(format!("{text:?} has another template than {{*}} and {{**}}"));
            }
            let parts =
                text.split("{**}").map(|part| part.split("{*}").map(regex::escape).collect::<Vec<_>>());
            parts.map(|parts| parts.join("[^/]+")).collect::<Vec<_>>().join(".*")
        } else {
            match Glob::try_from(text)? {
                Glob::Exact(exact) => return Ok(Self(Text::Exact(exact))),
                Glob::Prefix(prefix) => return Ok(Self(Text::Prefix(prefix))),
                glob => glob_regex(&glob, "."),
            }
        };
        let pattern = pattern.try_into().map_err(|error: agent_policy::PatternError| error.to_string())?;
        Ok(Self(Text::Regex(pattern)))
    }
}

/// A path of an AuthorizationPolicy. Istio reads each further `*` literally, although its author probably means a wildcard.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct PolicyPath {
    pub(super) text: Text,
    /// The error for such a `*`. It counts where the literal reading would allow more than a wildcard.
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
                Ok(Self { text: prefix.map_or(Text::Exact(path), Text::Prefix), doubt: Some(error) })
            }
        }
    }
}
