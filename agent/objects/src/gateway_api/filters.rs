//! Filters: changes of requests and responses, redirects and copies.

use std::num::NonZeroU16;

use agent_policy::{HeaderChanges, Redirect, RedirectPort};
use serde::Deserialize;

use super::backends::Mirror;
use super::cors::Cors;
use super::fields::{Subdomain, Token, Unsupported, Value};
use super::paths::PathModifier;
use crate::list::List;

/// The filters of a rule or of a backend.
#[derive(Debug, Default, Deserialize)]
#[serde(try_from = "List<Filter, 16>")]
pub(super) struct Filters {
    pub(super) request: Option<HeaderModifier>,
    pub(super) response: Option<HeaderModifier>,
    pub(super) redirect: Option<RequestRedirect>,
    pub(super) rewrite: Option<UrlRewrite>,
    pub(super) cors: Option<Cors>,
    pub(super) mirrors: Vec<Mirror>,
}

/// `HTTPRouteFilter` or `GRPCRouteFilter`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "FilterFields")]
enum Filter {
    Request(HeaderModifier),
    Response(HeaderModifier),
    Redirect(RequestRedirect),
    Rewrite(UrlRewrite),
    Cors(Cors),
    Mirror(Mirror),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct FilterFields {
    r#type: FilterType,
    request_header_modifier: Option<HeaderModifier>,
    response_header_modifier: Option<HeaderModifier>,
    request_redirect: Option<RequestRedirect>,
    url_rewrite: Option<UrlRewrite>,
    cors: Option<Cors>,
    request_mirror: Option<Mirror>,
    #[serde(rename = "extensionRef")]
    _extension_ref: Option<Unsupported>,
    #[serde(rename = "externalAuth")]
    _external_auth: Option<Unsupported>,
}

#[derive(Debug, PartialEq, Deserialize)]
enum FilterType {
    RequestHeaderModifier,
    ResponseHeaderModifier,
    RequestRedirect,
    #[serde(rename = "URLRewrite")]
    UrlRewrite,
    #[serde(rename = "CORS")]
    Cors,
    RequestMirror,
    ExtensionRef,
    ExternalAuth,
}

/// `HTTPHeaderFilter`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "HeaderModifierFields")]
pub(super) struct HeaderModifier(pub(super) HeaderChanges);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct HeaderModifierFields {
    set: List<Header, 16>,
    add: List<Header, 16>,
    remove: List<Token, 16>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    name: Token,
    value: Value,
}

/// `HTTPRequestRedirectFilter`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct RequestRedirect {
    scheme: Option<Scheme>,
    hostname: Option<Subdomain>,
    pub(super) path: Option<PathModifier>,
    port: Option<NonZeroU16>,
    status_code: RedirectStatus,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Scheme {
    Http,
    Https,
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "u16")]
struct RedirectStatus(u16);

/// `HTTPURLRewriteFilter`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct UrlRewrite {
    pub(super) hostname: Option<Subdomain>,
    pub(super) path: Option<PathModifier>,
}

impl TryFrom<FilterFields> for Filter {
    type Error = &'static str;

    fn try_from(fields: FilterFields) -> Result<Self, &'static str> {
        use FilterType as Type;

        let mut filters = [
            fields
                .request_header_modifier
                .map(|filter| (Type::RequestHeaderModifier, Self::Request(filter))),
            fields
                .response_header_modifier
                .map(|filter| (Type::ResponseHeaderModifier, Self::Response(filter))),
            fields
                .request_redirect
                .map(|filter| (Type::RequestRedirect, Self::Redirect(filter))),
            fields
                .url_rewrite
                .map(|filter| (Type::UrlRewrite, Self::Rewrite(filter))),
            fields.cors.map(|filter| (Type::Cors, Self::Cors(filter))),
            fields
                .request_mirror
                .map(|filter| (Type::RequestMirror, Self::Mirror(filter))),
        ]
        .into_iter()
        .flatten();

        match (filters.next(), filters.next()) {
            (Some((r#type, filter)), None) if r#type == fields.r#type => Ok(filter),
            _ => Err("must have the field that belongs to its type, and no other"),
        }
    }
}

impl TryFrom<List<Filter, 16>> for Filters {
    type Error = String;

    fn try_from(List(list): List<Filter, 16>) -> Result<Self, String> {
        fn set<T>(slot: &mut Option<T>, filter: T, name: &str) -> Result<(), String> {
            slot.replace(filter)
                .map_or(Ok(()), |_| Err(format!("has more than one {name}")))
        }

        let mut filters = Self::default();
        for filter in list {
            match filter {
                Filter::Request(filter) => {
                    set(&mut filters.request, filter, "RequestHeaderModifier")?
                }
                Filter::Response(filter) => {
                    set(&mut filters.response, filter, "ResponseHeaderModifier")?
                }
                Filter::Redirect(filter) => set(&mut filters.redirect, filter, "RequestRedirect")?,
                Filter::Rewrite(filter) => set(&mut filters.rewrite, filter, "URLRewrite")?,
                Filter::Cors(filter) => set(&mut filters.cors, filter, "CORS")?,
                Filter::Mirror(filter) => filters.mirrors.push(filter),
            }
        }

        Ok(filters)
    }
}

impl TryFrom<HeaderModifierFields> for HeaderModifier {
    type Error = &'static str;

    fn try_from(fields: HeaderModifierFields) -> Result<Self, &'static str> {
        let name = |Token(name): Token| name.to_ascii_lowercase();
        let headers = |List(headers): List<Header, 16>| {
            headers
                .into_iter()
                .map(|header| (name(header.name), header.value.0))
                .collect::<Vec<_>>()
        };

        let changes = HeaderChanges {
            set: headers(fields.set),
            add: headers(fields.add),
            remove: fields.remove.0.into_iter().map(name).collect(),
            has_variables: false,
        };

        let mut names = changes
            .set
            .iter()
            .chain(&changes.add)
            .map(|(name, _)| name)
            .chain(&changes.remove);

        // Envoy rejects the whole configuration if it has such a change.
        if names.any(|name| name == "host") {
            return Err("cannot change the header Host; use the filter URLRewrite");
        }

        Ok(Self(changes))
    }
}

impl Default for RedirectStatus {
    fn default() -> Self {
        Self(302)
    }
}

impl TryFrom<u16> for RedirectStatus {
    type Error = String;

    fn try_from(status: u16) -> Result<Self, String> {
        match status {
            301 | 302 | 303 | 307 | 308 => Ok(Self(status)),
            _ => Err(format!(
                "{status} is not the status of a redirect; use 301, 302, 303, 307 or 308"
            )),
        }
    }
}

impl From<RequestRedirect> for Redirect {
    fn from(filter: RequestRedirect) -> Self {
        let port = match (filter.port, &filter.scheme) {
            (Some(port), _) => RedirectPort::Number(port.get()),
            (None, Some(_)) => RedirectPort::OfScheme,
            (None, None) => RedirectPort::Keep,
        };

        let scheme = |scheme| match scheme {
            Scheme::Http => "http".to_owned(),
            Scheme::Https => "https".to_owned(),
        };

        Self {
            scheme: filter.scheme.map(scheme),
            host: filter.hostname.map(|Subdomain(host)| host),
            port,
            path: filter.path.map(|PathModifier(path)| path),
            status: filter.status_code.0,
            headers: Default::default(),
        }
    }
}
