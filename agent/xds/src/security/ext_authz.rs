//! The filter that asks an external service about requests.

use agent_envoy_api::envoy::config::core::v3::http_uri::HttpUpstreamType;
use agent_envoy_api::envoy::config::core::v3::{ApiVersion, GrpcService, HttpUri, grpc_service};
use agent_envoy_api::envoy::extensions::filters::http::ext_authz::v3 as ext_authz;
use agent_envoy_api::envoy::r#type::matcher::v3::{ListStringMatcher, ValueMatcher, value_matcher};
use agent_policy::{Authorizer, AuthorizerProtocol};

use super::jwt::metadata;
use crate::common::messages::{duration, exact};

/// What the metadata begins with that an earlier filter sets for requests that need an answer.
pub(super) const MARK: &str = "ask_";

/// `cluster` is the one of its service.
pub(super) fn filter(authorizer: &Authorizer, cluster: &str) -> ext_authz::ExtAuthz {
    let cluster = cluster.to_owned();
    let timeout = Some(duration(authorizer.timeout));
    let services = match &authorizer.protocol {
        AuthorizerProtocol::Grpc => {
            let authority = authorizer.service.service.host();
            let target = grpc_service::EnvoyGrpc { cluster_name: cluster, authority };
            ext_authz::ext_authz::Services::GrpcService(GrpcService {
                target_specifier: Some(grpc_service::TargetSpecifier::EnvoyGrpc(target)),
                timeout,
            })
        }
        AuthorizerProtocol::Http { path_prefix, forwarded_headers, refusal_headers, .. } => {
            ext_authz::ext_authz::Services::HttpService(ext_authz::HttpService {
                server_uri: Some(HttpUri {
                    uri: format!("http://{}:{}", authorizer.service.service.host(), authorizer.service.port),
                    http_upstream_type: Some(HttpUpstreamType::Cluster(cluster)),
                    timeout,
                }),
                path_prefix: path_prefix.clone(),
                authorization_response: Some(ext_authz::AuthorizationResponse {
                    allowed_upstream_headers: headers(forwarded_headers),
                    allowed_client_headers: headers(refusal_headers),
                }),
            })
        }
    };
    let allowed_headers = match &authorizer.protocol {
        AuthorizerProtocol::Http { request_headers, .. } => headers(request_headers),
        AuthorizerProtocol::Grpc => None,
    };
    let marked = ValueMatcher { match_pattern: Some(value_matcher::MatchPattern::PresentMatch(true)) };
    let policy = format!("{MARK}shadow_effective_policy_id");
    ext_authz::ExtAuthz {
        services: Some(services),
        transport_api_version: ApiVersion::V3.into(),
        failure_mode_allow: authorizer.allows_on_failure,
        filter_enabled_metadata: Some(metadata("envoy.filters.http.rbac", [policy.as_str()], marked)),
        allowed_headers,
    }
}

/// `None` for no names: then Envoy's default applies.
fn headers(names: &[String]) -> Option<ListStringMatcher> {
    let name = |name: &String| {
        let mut matcher = exact(name.clone());
        matcher.ignore_case = true;
        matcher
    };
    (!names.is_empty()).then(|| ListStringMatcher { patterns: names.iter().map(name).collect() })
}
