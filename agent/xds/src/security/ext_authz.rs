//! The filter that asks an external service about requests.

use agent_envoy_api::envoy::config::core::v3::http_uri::HttpUpstreamType;
use agent_envoy_api::envoy::config::core::v3::{
    ApiVersion, GrpcService, HeaderValue, HttpUri, grpc_service,
};
use agent_envoy_api::envoy::extensions::filters::http::ext_authz::v3 as ext_authz;
use agent_envoy_api::envoy::r#type::matcher::v3::{
    ListStringMatcher, StringMatcher, ValueMatcher, value_matcher,
};
use agent_envoy_api::envoy::r#type::v3::HttpStatus;
use agent_policy::{Authorizer, AuthorizerProtocol, Glob, HttpAuthorizer};

use super::jwt::metadata;
use crate::common::messages::{duration, exact, glob};

/// What the metadata begins with that an earlier filter sets for requests that need an answer.
pub(super) const MARK: &str = "ask_";

/// `cluster` is the one of its service.
pub(super) fn filter(authorizer: &Authorizer, cluster: &str) -> ext_authz::ExtAuthz {
    let cluster = cluster.to_owned();
    let host = authorizer.service.service.host();
    let timeout = Some(duration(authorizer.timeout));

    let (services, allowed_headers) = match &authorizer.protocol {
        AuthorizerProtocol::Grpc => {
            let target = grpc_service::EnvoyGrpc {
                cluster_name: cluster,
                authority: host,
            };

            let target_specifier = Some(grpc_service::TargetSpecifier::EnvoyGrpc(target));
            (
                ext_authz::ext_authz::Services::GrpcService(GrpcService {
                    target_specifier,
                    timeout,
                }),
                None,
            )
        }
        AuthorizerProtocol::Http(http) => {
            let uri = HttpUri {
                uri: format!("http://{host}:{}", authorizer.service.port),
                http_upstream_type: Some(HttpUpstreamType::Cluster(cluster)),
                timeout,
            };
            let service = ext_authz::ext_authz::Services::HttpService(http_service(http, uri));
            (service, headers(&http.request_headers))
        }
    };

    let marked = ValueMatcher {
        match_pattern: Some(value_matcher::MatchPattern::PresentMatch(true)),
    };
    let policy = format!("{MARK}shadow_effective_policy_id");

    ext_authz::ExtAuthz {
        services: Some(services),
        transport_api_version: ApiVersion::V3.into(),
        failure_mode_allow: authorizer.allows_on_failure,
        with_request_body: authorizer.body.map(|body| ext_authz::BufferSettings {
            max_request_bytes: body.max_bytes.get(),
            allow_partial_message: body.allows_partial,
            pack_as_bytes: body.is_raw,
        }),
        clear_route_cache: authorizer.clears_route_cache,
        status_on_error: authorizer.status_on_failure.map(|status| HttpStatus {
            code: status.into(),
        }),
        filter_enabled_metadata: Some(metadata(
            "envoy.filters.http.rbac",
            [policy.as_str()],
            marked,
        )),
        allowed_headers,
    }
}

fn http_service(http: &HttpAuthorizer, uri: HttpUri) -> ext_authz::HttpService {
    let added = http
        .added_headers
        .clone()
        .into_iter()
        .map(|(key, value)| HeaderValue { key, value });

    ext_authz::HttpService {
        server_uri: Some(uri),
        path_prefix: http.path_prefix.clone(),
        authorization_request: (!http.added_headers.is_empty()).then(|| {
            ext_authz::AuthorizationRequest {
                headers_to_add: added.collect(),
            }
        }),
        authorization_response: Some(ext_authz::AuthorizationResponse {
            allowed_upstream_headers: headers(&http.forwarded_headers),
            allowed_client_headers: headers(&http.refusal_headers),
            allowed_client_headers_on_success: headers(&http.response_headers),
        }),
    }
}

/// `None` for no names: then Envoy's default applies.
fn headers(names: &[String]) -> Option<ListStringMatcher> {
    let name = |name: &String| {
        // `*` alone is no wildcard: it would also copy `content-length`.
        let pattern = Glob::try_from(name.clone())
            .ok()
            .filter(|pattern| *pattern != Glob::Any);
        StringMatcher {
            ignore_case: true,
            ..pattern.as_ref().map_or_else(|| exact(name.clone()), glob)
        }
    };
    if names.is_empty() {
        return None;
    }

    Some(ListStringMatcher {
        patterns: names.iter().map(name).collect(),
    })
}
