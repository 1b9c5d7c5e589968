//! Istio's `HTTPRedirect` and `HTTPRewrite`.

use std::num::NonZeroU16;

use agent_policy::{PathRewrite, Pattern, Redirect, RedirectPort};
use serde::Deserialize;

use super::values::{Line, Port};

/// Tells the client another address.
#[derive(Deserialize)]
#[serde(try_from = "RedirectFields")]
pub(super) struct RedirectRule(pub(super) Redirect);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct RedirectFields {
    uri: Option<Line>,
    prefix_rewrite: Option<Line>,
    authority: Option<Line>,
    port: Option<Port>,
    derive_port: Option<DerivedPort>,
    scheme: Option<Scheme>,
    redirect_code: Option<RedirectStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum DerivedPort {
    FromProtocolDefault,
    FromRequestPort,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Scheme {
    Http,
    Https,
}

#[derive(Deserialize)]
#[serde(try_from = "i64")]
struct RedirectStatus(u16);

impl TryFrom<i64> for RedirectStatus {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        match u16::try_from(number) {
            Ok(status @ (301 | 302 | 303 | 307 | 308)) => Ok(Self(status)),
            _ => Err(format!("{number} is not 301, 302, 303, 307 or 308")),
        }
    }
}

impl TryFrom<RedirectFields> for RedirectRule {
    type Error = &'static str;

    fn try_from(fields: RedirectFields) -> Result<Self, Self::Error> {
        let (host, port_of_host) = fields
            .authority
            .and_then(Line::non_empty)
            .map_or((None, None), split_port);

        let port = match (fields.port, port_of_host, fields.derive_port) {
            (Some(_), _, Some(_)) => return Err("has both port and derivePort"),
            (Some(Port(port)), _, None) | (None, Some(port), None) => {
                RedirectPort::Number(port.get())
            }
            (None, _, Some(DerivedPort::FromRequestPort)) if host.is_some() => RedirectPort::Keep,
            (None, _, Some(DerivedPort::FromRequestPort)) => RedirectPort::OfListener,
            (None, _, Some(DerivedPort::FromProtocolDefault)) => RedirectPort::OfScheme,
            // Another host has its own port.
            (None, None, None) if host.is_some() => RedirectPort::OfScheme,
            (None, None, None) => RedirectPort::Keep,
        };

        let uri = fields.uri.and_then(Line::non_empty);
        let path = match (uri, fields.prefix_rewrite.and_then(Line::non_empty)) {
            (Some(_), Some(_)) => return Err("has both uri and prefixRewrite"),
            (uri, prefix) => uri
                .map(PathRewrite::Full)
                .or_else(|| prefix.map(PathRewrite::Prefix)),
        };

        let scheme = fields.scheme.map(|scheme| match scheme {
            Scheme::Http => "http".to_owned(),
            Scheme::Https => "https".to_owned(),
        });
        if path.is_none() && host.is_none() && scheme.is_none() && port == RedirectPort::Keep {
            return Err("requires uri, authority, port or scheme");
        }

        let status = fields
            .redirect_code
            .map_or(301, |RedirectStatus(status)| status);

        Ok(Self(Redirect {
            scheme,
            host,
            port,
            path,
            status,
            headers: Default::default(),
        }))
    }
}

fn split_port(authority: String) -> (Option<String>, Option<NonZeroU16>) {
    match authority
        .rsplit_once(':')
        .map(|(host, port)| (host.to_owned(), port.parse()))
    {
        Some((host, Ok(port))) => (Some(host), Some(port)),
        _ => (Some(authority), None),
    }
}

/// Changes the path and host of a request.
#[derive(Default, Deserialize)]
#[serde(try_from = "RewriteFields")]
pub(super) struct Rewrite {
    pub(super) path: Option<PathRewrite>,
    pub(super) host: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct RewriteFields {
    uri: Option<Line>,
    authority: Option<Line>,
    uri_regex_rewrite: Option<RegexRewrite>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RegexRewrite {
    #[serde(rename = "match")]
    pattern: Pattern,
    rewrite: Line,
}

impl TryFrom<RewriteFields> for Rewrite {
    type Error = &'static str;

    fn try_from(fields: RewriteFields) -> Result<Self, Self::Error> {
        let path = match (
            fields.uri.and_then(Line::non_empty),
            fields.uri_regex_rewrite,
        ) {
            (Some(_), Some(_)) => return Err("has both uri and uriRegexRewrite"),
            // The neutral rule replaces the whole path if the rule matched an exact one, as Istio
            // does.
            (Some(uri), None) => Some(PathRewrite::Prefix(uri)),
            (
                None,
                Some(RegexRewrite {
                    pattern,
                    rewrite: Line(replacement),
                }),
            ) => Some(PathRewrite::Regex {
                pattern,
                replacement,
            }),
            (None, None) => None,
        };

        Ok(Self {
            path,
            host: fields.authority.and_then(Line::non_empty),
        })
    }
}
