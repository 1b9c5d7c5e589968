//! The filter `CORS`.

use std::time::Duration;

use agent_policy::{Pattern, Text};
use serde::Deserialize;

use super::fields::{Method, Token};
use crate::checks;
use crate::list::List;

/// `HTTPCORSFilter`.
#[derive(Debug, Deserialize)]
#[serde(from = "CorsFields")]
pub(super) struct Cors(pub(super) agent_policy::Cors);

#[derive(Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct CorsFields {
    allow_origins: List<Origin, 64>,
    allow_credentials: bool,
    allow_methods: List<MethodOrAll, 9>,
    allow_headers: List<Token, 64>,
    expose_headers: List<Token, 64>,
    /// In seconds.
    max_age: u32,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Origin(Text);

/// A method or `*`.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct MethodOrAll(String);

impl Default for CorsFields {
    fn default() -> Self {
        Self {
            allow_origins: List::default(),
            allow_credentials: false,
            allow_methods: List::default(),
            allow_headers: List::default(),
            expose_headers: List::default(),
            max_age: 5,
        }
    }
}

impl TryFrom<String> for MethodOrAll {
    type Error = String;

    fn try_from(method: String) -> Result<Self, String> {
        if method == "*" {
            Ok(Self(method))
        } else {
            Method::try_from(method).map(|Method(method)| Self(method))
        }
    }
}

impl TryFrom<String> for Origin {
    type Error = String;

    /// `*`, or a scheme and a host, in which each `*` stands for any text, and perhaps a port.
    fn try_from(text: String) -> Result<Self, String> {
        let regex = |pattern: String| Pattern::try_from(pattern).map_err(|error| error.to_string());
        if text == "*" {
            return regex(".*".to_owned()).map(|pattern| Self(Text::Regex(pattern)));
        }

        let invalid = || {
            format!(
                "{:?} is not an origin such as https://example.com",
                checks::short(&text)
            )
        };

        let origin = text.to_ascii_lowercase();
        let (scheme, address) = origin.split_once("://").ok_or_else(invalid)?;
        let (host, port) = address
            .split_once(':')
            .map_or((address, None), |(host, port)| (host, Some(port)));
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '*');
        let is_host = (1..=253).contains(&host.len()) && host.chars().all(allowed);

        let is_port = port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port != 0));
        if !matches!(scheme, "http" | "https") || !is_host || !is_port {
            return Err(invalid());
        }

        // Browsers leave out the usual port.
        let usual = if scheme == "http" { "80" } else { "443" };
        let port = port
            .filter(|port| *port != usual)
            .map(|port| format!(":{port}"))
            .unwrap_or_default();

        if host.contains('*') {
            let host = host.replace('.', r"\.").replace('*', "[^/:]+");
            return regex(format!("{scheme}://{host}{port}"))
                .map(|pattern| Self(Text::Regex(pattern)));
        }

        Ok(Self(Text::Exact(format!("{scheme}://{host}{port}"))))
    }
}

impl From<CorsFields> for Cors {
    fn from(fields: CorsFields) -> Self {
        let names = |List(names): List<Token, 64>| {
            names
                .into_iter()
                .map(|Token(name)| name)
                .collect::<Vec<_>>()
        };
        let mut expose = names(fields.expose_headers);

        // Browsers then take `*` for a name, so that the API does not allow it in the response.
        expose.retain(|name| !(fields.allow_credentials && name == "*"));
        let mut headers = names(fields.allow_headers);

        // Older CRDs allow other headers beside `*`, but Envoy knows the wildcard only alone.
        if fields.allow_credentials && headers.iter().any(|name| name == "*") {
            headers = vec!["*".to_owned()];
        }

        Self(agent_policy::Cors {
            origins: fields
                .allow_origins
                .0
                .into_iter()
                .map(|Origin(origin)| origin)
                .collect(),
            methods: fields
                .allow_methods
                .0
                .into_iter()
                .map(|MethodOrAll(method)| method)
                .collect(),
            headers,
            expose,
            max_age: Some(Duration::from_secs(fields.max_age.into())),
            credentials: fields.allow_credentials,
            forwards_others: false,
        })
    }
}
