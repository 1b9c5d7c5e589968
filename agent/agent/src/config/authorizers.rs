//! The tables `[sidecars.authorizers.NAME]`: services that decide about requests.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_policy::{Authorizer, AuthorizerProtocol};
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
    /// Added before the path, for `http`.
    #[serde(default)]
    path_prefix: String,
    /// Headers of the request that the service receives, for `http`.
    #[serde(default)]
    request_headers: Vec<String>,
    /// Headers of its response that the pod receives, for `http`.
    #[serde(default)]
    forwarded_headers: Vec<String>,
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
        let protocol = match raw.protocol {
            RawAuthorizerProtocol::Grpc => AuthorizerProtocol::Grpc,
            RawAuthorizerProtocol::Http => AuthorizerProtocol::Http {
                path_prefix: raw.path_prefix,
                request_headers: raw.request_headers,
                forwarded_headers: raw.forwarded_headers,
                refusal_headers: raw.refusal_headers,
            },
        };
        let timeout = Duration::from_millis(raw.timeout_millis.unwrap_or(TIMEOUT_MILLIS).into());
        if timeout.is_zero() {
            problems.add(&format!("{key}.timeout_millis"), "is 0");
        }
        Some((
            name,
            Authorizer { service: service?, protocol, timeout, allows_on_failure: raw.allow_on_failure },
        ))
    };
    raw.into_iter().filter_map(authorizer).collect()
}
