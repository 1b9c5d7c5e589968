//! RDS: routes that forward requests, with the retries that are always safe.

use std::time::Duration;

use agent_data_plane::UNREACHED_HEADER;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::retry::host::previous_hosts::v3::PreviousHostsPredicate;
use agent_envoy_api::envoy::extensions::retry::priority::previous_priorities::v3::PreviousPrioritiesConfig;
use agent_policy::{HashKey, RouteBehavior};
use rds::header_matcher::HeaderMatchSpecifier;
use rds::route_action::ClusterSpecifier;
use rds::route_match::{ConnectMatcher, PathSpecifier};

use crate::common::filter_state;
use crate::common::messages::{any, duration, header};

/// Marks the response of a sidecar whose application has closed the connection. It may have
/// processed the request.
pub(crate) const RESET_HEADER: &str = "isthmus-reset";
/// In these cases the request has not reached a workload, so a retry is safe.
const SAFE_RETRIES: &str = "connect-failure,refused-stream,reset-before-request,retriable-headers";

/// Forwards requests; those with the same key to the same target.
pub(crate) fn forward(cluster: ClusterSpecifier, hash: Option<&HashKey>) -> rds::RouteAction {
    rds::RouteAction {
        cluster_specifier: Some(cluster),
        hash_policy: hash.map(hash_policy).into_iter().collect(),
        // No timeout: only the client and the service know how long a request may take.
        timeout: Some(duration(Duration::ZERO)),
        retry_policy: Some(rds::RetryPolicy {
            retry_on: SAFE_RETRIES.to_owned(),
            retriable_headers: vec![header(
                UNREACHED_HEADER,
                HeaderMatchSpecifier::PresentMatch(true),
            )],
            num_retries: Some(2),
            retry_host_predicate: vec![rds::retry_policy::RetryHostPredicate {
                name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
                config_type: Some(
                    rds::retry_policy::retry_host_predicate::ConfigType::TypedConfig(any(
                        &PreviousHostsPredicate {},
                    )),
                ),
            }],
            host_selection_retry_max_attempts: 3,
            // Retries at the next priority at once, before outlier detection ejects the failed
            // targets.
            retry_priority: Some(rds::retry_policy::RetryPriority {
                name: "envoy.retry_priorities.previous_priorities".to_owned(),
                config_type: Some(rds::retry_policy::retry_priority::ConfigType::TypedConfig(
                    any(&PreviousPrioritiesConfig {
                        update_frequency: 1,
                    }),
                )),
            }),
            ..rds::RetryPolicy::default()
        }),
        ..rds::RouteAction::default()
    }
}

/// Completes the virtual host of a client's proxy.
pub(crate) fn with_defaults(
    mut host: rds::VirtualHost,
    behavior: RouteBehavior,
) -> rds::VirtualHost {
    host.include_request_attempt_count |= behavior.sends_attempt_count;
    if !behavior.retries_grpc_statuses {
        return host;
    }

    for route in &mut host.routes {
        if let Some(rds::route::Action::Route(action)) = &mut route.action
            && let Some(retries) = &mut action.retry_policy
            && retries.retry_on == SAFE_RETRIES
        {
            retries.retry_on.push_str(",unavailable,cancelled");
        }
    }
    host
}

fn hash_policy(key: &HashKey) -> rds::route_action::HashPolicy {
    use rds::route_action::hash_policy::{
        Cookie, CookieAttribute, FilterState, Header, PolicySpecifier, QueryParameter,
    };

    let specifier = match key {
        HashKey::Client => PolicySpecifier::FilterState(FilterState {
            key: filter_state::CLIENT.to_owned(),
        }),
        HashKey::Header(name) => PolicySpecifier::Header(Header {
            header_name: name.clone(),
        }),
        HashKey::QueryParameter(name) => {
            PolicySpecifier::QueryParameter(QueryParameter { name: name.clone() })
        }
        HashKey::Cookie {
            name,
            path,
            ttl,
            attributes,
        } => PolicySpecifier::Cookie(Cookie {
            name: name.clone(),
            ttl: ttl.map(duration),
            path: path.clone().unwrap_or_default(),
            attributes: attributes
                .iter()
                .cloned()
                .map(|(name, value)| CookieAttribute { name, value })
                .collect(),
        }),
    };

    rds::route_action::HashPolicy {
        policy_specifier: Some(specifier),
        terminal: false,
    }
}

/// A virtual host without domains that forwards all requests as [`forward`] does.
pub(crate) fn forward_all(
    name: String,
    cluster: ClusterSpecifier,
    hash: Option<&HashKey>,
) -> rds::VirtualHost {
    let route = |path| rds::Route {
        r#match: Some(rds::RouteMatch {
            path_specifier: Some(path),
            ..rds::RouteMatch::default()
        }),
        action: Some(rds::route::Action::Route(forward(cluster.clone(), hash))),
        ..rds::Route::default()
    };

    // `CONNECT` requests have no path.
    let all = [
        PathSpecifier::Prefix("/".to_owned()),
        PathSpecifier::ConnectMatcher(ConnectMatcher {}),
    ];

    rds::VirtualHost {
        name,
        routes: all.map(route).into(),
        ..rds::VirtualHost::default()
    }
}

/// [`forward_all`] to a cluster with one endpoint. A retry has no other endpoint to select, and
/// Envoy would set up that selection for each request.
pub(crate) fn forward_to_application(name: String, cluster: &str) -> rds::VirtualHost {
    let mut host = forward_all(name, ClusterSpecifier::Cluster(cluster.to_owned()), None);
    for route in &mut host.routes {
        if let Some(rds::route::Action::Route(action)) = &mut route.action
            && let Some(retries) = &mut action.retry_policy
        {
            retries.retry_host_predicate.clear();
            retries.host_selection_retry_max_attempts = 0;
            retries.retry_priority = None;
        }
    }

    host
}
