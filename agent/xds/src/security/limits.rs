//! The filters that limit the number of requests.

use std::time::Duration;

use agent_envoy_api::envoy::config::core::v3::{ApiVersion, RuntimeFractionalPercent};
use agent_envoy_api::envoy::config::ratelimit::v3::RateLimitServiceConfig;
use agent_envoy_api::envoy::config::route::v3::RateLimit;
use agent_envoy_api::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use agent_envoy_api::envoy::config::route::v3::rate_limit::Action;
use agent_envoy_api::envoy::config::route::v3::rate_limit::action::{
    ActionSpecifier, GenericKey, HeaderValueMatch,
};
use agent_envoy_api::envoy::extensions::common::ratelimit::v3 as ratelimit;
use agent_envoy_api::envoy::extensions::filters::http::local_ratelimit::v3::LocalRateLimit;
use agent_envoy_api::envoy::extensions::filters::http::ratelimit::v3::RateLimit as GlobalRateLimit;
use agent_envoy_api::envoy::r#type::v3::{FractionalPercent, HttpStatus, StatusCode, TokenBucket};
use agent_policy::{EffectivePolicies, LimitScope, RequestLimit, any_reading, glob_regex};

use crate::common::messages::{agent, duration, header, regex};

/// Maximum number of clients that a pod counts separately. It forgets the one that was quiet
/// longest.
const MAX_CLIENTS: u32 = 10_000;

/// How long a request waits for the agent.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The limits with an id each.
fn limits(policies: &EffectivePolicies) -> impl Iterator<Item = (String, &RequestLimit)> {
    policies.rate_limits.iter().flat_map(|(name, policy)| {
        let limits = policy.limits.iter().enumerate();
        limits.map(move |(index, limit)| (format!("{name}/{index}"), limit))
    })
}

/// Asks the agent about requests with global rate limits. `is_strict`: only those that are rejected
/// if it does not answer.
pub(super) fn global_filter(
    policies: &EffectivePolicies,
    client: &str,
    is_strict: bool,
) -> Option<GlobalRateLimit> {
    let is_relevant =
        |limit: &RequestLimit| limit.scope != LimitScope::Pod && limit.is_strict == is_strict;
    let limits = limits(policies).filter(|(_, limit)| is_relevant(limit));
    let rate_limits: Vec<_> = limits
        .map(|(id, limit)| matching(&id, limit, client))
        .collect();
    if rate_limits.is_empty() {
        return None;
    }

    Some(GlobalRateLimit {
        domain: "isthmus".to_owned(),
        timeout: Some(duration(TIMEOUT)),
        failure_mode_deny: is_strict,
        rate_limited_as_resource_exhausted: true,
        rate_limit_service: Some(RateLimitServiceConfig {
            grpc_service: Some(agent()),
            transport_api_version: ApiVersion::V3.into(),
        }),
        status_on_error: Some(HttpStatus {
            code: StatusCode::ServiceUnavailable.into(),
        }),
        rate_limits,
    })
}

/// Limits of the pod alone.
pub(super) fn filter(policies: &EffectivePolicies, client: &str) -> LocalRateLimit {
    let limits: Vec<_> = limits(policies)
        .filter(|(_, limit)| limit.scope == LimitScope::Pod)
        .collect();

    let all = RuntimeFractionalPercent {
        default_value: Some(FractionalPercent {
            numerator: 100,
            ..FractionalPercent::default()
        }),
    };

    let enabled = if limits.is_empty() { None } else { Some(all) };

    LocalRateLimit {
        stat_prefix: "inbound".to_owned(),
        filter_enabled: enabled,
        filter_enforced: enabled,
        descriptors: limits.iter().map(|(id, limit)| bucket(id, limit)).collect(),
        rate_limited_as_resource_exhausted: true,
        rate_limits: limits
            .iter()
            .map(|(id, limit)| matching(id, limit, client))
            .collect(),
        max_dynamic_descriptors: Some(MAX_CLIENTS),
        ..LocalRateLimit::default()
    }
}

/// How many requests with the entries of [`matching`] are allowed.
fn bucket(id: &str, limit: &RequestLimit) -> ratelimit::LocalRateLimitDescriptor {
    let entry = |key: &str, value: &str| ratelimit::rate_limit_descriptor::Entry {
        key: key.to_owned(),
        value: value.to_owned(),
    };

    // An empty value stands for all values, each with a limit of its own.
    let client = limit.is_per_client.then(|| entry("client", ""));
    ratelimit::LocalRateLimitDescriptor {
        entries: [entry("header_match", id)]
            .into_iter()
            .chain(client)
            .collect(),
        token_bucket: Some(TokenBucket {
            max_tokens: limit.requests.get(),
            tokens_per_fill: Some(limit.requests.get()),
            fill_interval: Some(duration(limit.interval)),
        }),
    }
}

/// The entries of a request that the limit applies to.
fn matching(id: &str, limit: &RequestLimit, client: &str) -> RateLimit {
    let matches = |pattern| HeaderMatchSpecifier::StringMatch(regex(pattern));
    let methods = limit
        .methods
        .iter()
        .map(|method| glob_regex(method, "."))
        .collect::<Vec<_>>();

    let paths = limit.paths.iter().map(any_reading).collect::<Vec<_>>();
    let any = |patterns: Vec<String>| {
        if patterns.is_empty() {
            ".*".to_owned()
        } else {
            format!("(?:{})", patterns.join("|"))
        }
    };

    let request = HeaderValueMatch {
        descriptor_value: id.to_owned(),
        headers: vec![
            header(":method", matches(format!("(?i){}", any(methods)))),
            header(":path", matches(format!(r"{}(?:\?.*)?", any(paths)))),
        ],
        ..HeaderValueMatch::default()
    };

    let client = if limit.is_per_client {
        Some(ActionSpecifier::GenericKey(GenericKey {
            descriptor_key: "client".to_owned(),
            descriptor_value: client.to_owned(),
            default_value: "without mTLS".to_owned(),
        }))
    } else {
        None
    };

    let actions = [ActionSpecifier::HeaderValueMatch(request)]
        .into_iter()
        .chain(client);

    RateLimit {
        actions: actions
            .map(|specifier| Action {
                action_specifier: Some(specifier),
            })
            .collect(),
    }
}
