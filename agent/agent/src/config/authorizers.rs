//! The tables `[sidecars.authorizers.NAME]`: services that decide about requests.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use agent_policy::{Authorizer, AuthorizerBody, AuthorizerProtocol, HttpAuthorizer};
use serde::Deserialize;

use super::problems::Problems;

/// How long a request waits for the answer.
const TIMEOUT_MILLIS: u32 = 600;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawAuthorizer {
    /// `namespace/name:port` of the Service.
    service: String,
    /// `grpc` or `http`.
    protocol: RawAuthorizerProtocol,
    /// How long a request waits for the decision. Default: 600.
    timeout_millis: Option<u32>,
    /// Whether requests are allowed if there is no decision.
    #[serde(default)]
    allow_on_failure: bool,
    /// The status of a request that is denied because there is no decision. Default: 403.
    status_on_failure: Option<u16>,
    /// How much of a request's body the service receives. Default: nothing.
    max_body_bytes: Option<NonZeroU32>,
    /// Whether it receives the beginning of a larger body. Otherwise the client gets status 413.
    #[serde(default)]
    allow_partial_body: bool,
    /// Whether it receives the body in `raw_body`, for `grpc`.
    #[serde(default)]
    raw_body: bool,
    /// Whether a gateway selects the route again, with the headers that the service has set.
    #[serde(default)]
    clear_route_cache: bool,
    /// Added before the path, for `http`.
    #[serde(default)]
    path_prefix: String,
    /// Headers of the request that the service receives, for `http`. In all lists, a name can begin
    /// or end with `*`.
    #[serde(default)]
    request_headers: Vec<String>,
    /// Further headers that it receives, with their values, for `http`.
    #[serde(default)]
    added_headers: BTreeMap<String, String>,
    /// Headers of its response that the pod receives, for `http`.
    #[serde(default)]
    forwarded_headers: Vec<String>,
    /// Headers of its response that an allowed client receives, for `http`.
    #[serde(default)]
    response_headers: Vec<String>,
    /// Headers of its response that a denied client receives, for `http`.
    #[serde(default)]
    refusal_headers: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RawAuthorizerProtocol {
    Grpc,
    Http,
}

pub(super) fn parse(
    raw: BTreeMap<String, RawAuthorizer>,
    problems: &mut Problems,
) -> BTreeMap<String, Authorizer> {
    let authorizer = |(name, raw): (String, RawAuthorizer)| {
        let key = format!("sidecars.authorizers.{name}");
        let service = problems.parse(&format!("{key}.service"), &raw.service);
        if let Err(error) = agent_objects::check_headers(&raw.added_headers) {
            problems.add(&format!("{key}.added_headers"), error);
        }

        if raw
            .status_on_failure
            .is_some_and(|status| !Authorizer::is_known_status(status))
        {
            problems.add(
                &format!("{key}.status_on_failure"),
                "is not an HTTP status that Envoy knows",
            );
        }

        let protocol = match raw.protocol {
            RawAuthorizerProtocol::Grpc => AuthorizerProtocol::Grpc,
            RawAuthorizerProtocol::Http => AuthorizerProtocol::Http(HttpAuthorizer {
                path_prefix: raw.path_prefix,
                request_headers: raw.request_headers,
                added_headers: raw.added_headers,
                forwarded_headers: raw.forwarded_headers,
                response_headers: raw.response_headers,
                refusal_headers: raw.refusal_headers,
            }),
        };

        let timeout = Duration::from_millis(raw.timeout_millis.unwrap_or(TIMEOUT_MILLIS).into());
        if timeout.is_zero() {
            problems.add(&format!("{key}.timeout_millis"), "is 0");
        }

        let allows_partial = raw.allow_partial_body;

        let is_raw = raw.raw_body;
        let authorizer = Authorizer {
            service: service?,
            protocol,
            timeout,
            allows_on_failure: raw.allow_on_failure,
            status_on_failure: raw.status_on_failure,
            body: raw.max_body_bytes.map(|max_bytes| AuthorizerBody {
                max_bytes,
                allows_partial,
                is_raw,
            }),
            clears_route_cache: raw.clear_route_cache,
        };

        Some((name, authorizer))
    };

    raw.into_iter().filter_map(authorizer).collect()
}
