//! Rules, and what happens to the requests that they match.

use std::time::Duration;

use agent_policy::{Action, Forward, HttpMatch, HttpRule, Path, PathRewrite, Retries};
use federation_model::Namespace;
use serde::Deserialize;

use super::backends::RouteBackendRef;
use super::fields::{Subdomain, Time, Unsupported};
use super::filters::{Filters, HeaderModifier};
use super::grpc_matches::GrpcRouteMatch;
use super::matches::HttpRouteMatch;
use super::paths::PathModifier;
use crate::list::List;

/// Retries if a rule has `retry` without `attempts`.
const DEFAULT_ATTEMPTS: u32 = 2;

/// `HTTPRouteRule`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct HttpRouteRule {
    name: Option<Subdomain>,
    matches: List<HttpRouteMatch, 64>,
    filters: Filters,
    backend_refs: List<RouteBackendRef, 16>,
    timeouts: Timeouts,
    retry: Option<Retry>,
    #[serde(rename = "sessionPersistence")]
    _session_persistence: Option<Unsupported>,
}

/// `GRPCRouteRule`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct GrpcRouteRule {
    name: Option<Subdomain>,
    matches: List<GrpcRouteMatch, 64>,
    filters: Filters,
    backend_refs: List<RouteBackendRef, 16>,
    #[serde(rename = "sessionPersistence")]
    _session_persistence: Option<Unsupported>,
}

/// `HTTPRouteTimeouts`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Timeouts {
    request: Option<Time>,
    backend_request: Option<Time>,
}

/// `HTTPRouteRetry`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Retry {
    codes: List<RetryStatus, 200>,
    attempts: Option<u32>,
    backoff: Option<Time>,
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "u16")]
struct RetryStatus(u16);

impl TryFrom<u16> for RetryStatus {
    type Error = String;

    fn try_from(status: u16) -> Result<Self, String> {
        match status {
            400..=599 => Ok(Self(status)),
            _ => Err(format!(
                "{status} is not the status of an error; 400 to 599 are"
            )),
        }
    }
}

impl super::Rule for HttpRouteRule {
    fn defaults() -> Vec<Self> {
        vec![Self::default()]
    }

    fn translate(mut self, namespace: &Namespace) -> Result<HttpRule, String> {
        if self.matches.0.is_empty() {
            self.matches.0.push(HttpRouteMatch::default());
        }

        let matches: Vec<HttpMatch> = self.matches.0.into_iter().map(Into::into).collect();
        check_prefix(&self.filters, &matches)?;

        let mut action = action(self.filters, self.backend_refs, 500, namespace)?;
        if let Action::Forward(forward) = &mut action {
            let limit = |time: Option<Time>| time.and_then(Time::limit);
            let total = limit(self.timeouts.request);
            let each = limit(self.timeouts.backend_request);
            forward.retries = self.retry.map(|retry| retry.translate(each));

            // Without retries, the only attempt takes as long as the request.
            let single = if forward.retries.is_none() {
                each
            } else {
                None
            };
            forward.timeout = total.into_iter().chain(single).min();
        }

        Ok(HttpRule {
            name: self.name.map(|Subdomain(name)| name),
            matches,
            action,
        })
    }
}

impl super::Rule for GrpcRouteRule {
    fn defaults() -> Vec<Self> {
        Vec::new()
    }

    fn translate(self, namespace: &Namespace) -> Result<HttpRule, String> {
        let Filters {
            redirect: None,
            rewrite: None,
            cors: None,
            ..
        } = &self.filters
        else {
            return Err("supports only filters that change headers or mirror requests".to_owned());
        };

        let matches = self.matches.0.into_iter().map(Into::into).collect();

        // gRPC clients read 503 as UNAVAILABLE.
        let action = action(self.filters, self.backend_refs, 503, namespace)?;
        Ok(HttpRule {
            name: self.name.map(|Subdomain(name)| name),
            matches,
            action,
        })
    }
}

impl Retry {
    fn translate(self, per_try_timeout: Option<Duration>) -> Retries {
        Retries {
            attempts: self.attempts.unwrap_or(DEFAULT_ATTEMPTS),
            per_try_timeout,
            on: vec!["connect-failure".to_owned(), "reset".to_owned()],
            on_status: self
                .codes
                .0
                .into_iter()
                .map(|RetryStatus(status)| status)
                .collect(),
            backoff: self.backoff.and_then(Time::limit),
        }
    }
}

/// The replacement of a prefix requires exactly one match, which must have a prefix.
fn check_prefix(filters: &Filters, matches: &[HttpMatch]) -> Result<(), String> {
    let paths = [
        filters
            .redirect
            .as_ref()
            .and_then(|filter| filter.path.as_ref()),
        filters
            .rewrite
            .as_ref()
            .and_then(|filter| filter.path.as_ref()),
    ];

    let replaces_prefix = paths
        .into_iter()
        .flatten()
        .any(|path| matches!(path.0, PathRewrite::Prefix(_)));

    match matches {
        [
            HttpMatch {
                path: Some(Path::Segments(_)),
                ..
            },
        ] => Ok(()),
        _ if replaces_prefix => {
            Err("replacePrefixMatch requires exactly one match, of type PathPrefix".to_owned())
        }
        _ => Ok(()),
    }
}

/// `missing_status` is the answer if there is no backend.
fn action(
    filters: Filters,
    backends: List<RouteBackendRef, 16>,
    missing_status: u16,
    namespace: &Namespace,
) -> Result<Action, String> {
    let Filters {
        request,
        response,
        redirect,
        rewrite,
        cors,
        mirrors,
    } = filters;

    if let Some(redirect) = redirect {
        if !backends.0.is_empty() || rewrite.is_some() {
            return Err(
                "RequestRedirect cannot be combined with backendRefs or URLRewrite".to_owned(),
            );
        }

        if response.is_some() || cors.is_some() || !mirrors.is_empty() {
            let message = "RequestRedirect is not supported with ResponseHeaderModifier, CORS or RequestMirror";
            return Err(message.to_owned());
        }

        return Ok(Action::Redirect(redirect.into()));
    }

    let to: Vec<_> = backends
        .0
        .into_iter()
        .map(|backend| backend.resolve(namespace))
        .collect();
    if to.iter().all(|destination| destination.weight == 0) {
        return Ok(Action::Respond {
            status: missing_status,
            body: String::new(),
            headers: Default::default(),
        });
    }

    let changes =
        |filter: Option<HeaderModifier>| filter.map(|filter| filter.0).unwrap_or_default();
    let (host, path) = rewrite
        .map(|rewrite| (rewrite.hostname, rewrite.path))
        .unwrap_or_default();

    Ok(Action::Forward(Box::new(Forward {
        to,
        missing_status: Some(missing_status),
        request: changes(request),
        response: changes(response),
        path: path.map(|PathModifier(path)| path),
        host: host.map(|Subdomain(host)| host),
        cors: cors.map(|cors| cors.0),
        mirrors: mirrors
            .into_iter()
            .filter_map(|mirror| mirror.resolve(namespace))
            .collect(),
        ..Forward::default()
    })))
}
