//! The filters that decide who may call the application of a sidecar, or the services behind a Gateway.
//!
//! Envoy requests their configurations by name (ECDS), so a changed policy closes no connection and applies to the next request on
//! it.

mod ask;
mod condition;
pub(super) mod gate;
pub(super) mod identity;
mod limits;
mod log;
pub(super) mod logic;
mod rules;
mod tokens;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::TypedExtensionConfig;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::extensions::filters::http::ext_authz::v3::ExtAuthz;
use agent_envoy_api::envoy::extensions::filters::http::jwt_authn::v3::JwtAuthentication;
use agent_envoy_api::envoy::extensions::filters::http::local_ratelimit::v3::LocalRateLimit;
use agent_envoy_api::envoy::extensions::filters::http::ratelimit::v3::RateLimit;
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as TcpFilter;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as Gate;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_policy::{
    AuthorizationPolicy, PolicyTarget, RateLimitPolicy, RequestAuthentication, SecurityPolicies,
};
use federation_model::data_plane::ServicePortId;
use federation_model::{Namespace, TrustDomain};
use prost::Name;

use self::gate::{Stage, gate};
use self::rules::Filters;
use super::http;
use super::listener::{after_gate, discovered, filter};
use super::messages::extension;
use crate::resource::{ByName, Resource};

pub(super) use self::log::{plain_text_log, with_logs};

/// The name of a filter, and the types that its configuration can have.
type FilterTypes = (&'static str, &'static [fn() -> String]);

/// The filters for HTTP, in their order.
const HTTP: [FilterTypes; 9] = [
    (TOKENS, &[JwtAuthentication::type_url]),
    (LOG, &[HttpFilter::type_url]),
    (ASK, &[ExtAuthz::type_url, HttpFilter::type_url]),
    (DENY, &[HttpFilter::type_url]),
    (ALLOW, &[HttpFilter::type_url]),
    (SHARED, &[HttpFilter::type_url]),
    (LIMITS, &[LocalRateLimit::type_url]),
    (COMMON_LIMITS, &[RateLimit::type_url, HttpFilter::type_url]),
    (STRICT_LIMITS, &[RateLimit::type_url, HttpFilter::type_url]),
];
const TOKENS: &str = "access_tokens";
const LOG: &str = "access_log";
const ASK: &str = "access_ask";
const DENY: &str = "access_deny";
const ALLOW: &str = "access_allow";
const SHARED: &str = "access_allow_shared";
const LIMITS: &str = "access_limits";
/// Limits for several pods, without and with `onFailure: Refuse`.
const COMMON_LIMITS: &str = "access_common_limits";
const STRICT_LIMITS: &str = "access_strict_limits";
/// The same for other connections.
const TCP: [&str; 4] = ["access_log_tcp", "access_deny_tcp", "access_allow_tcp", "access_allow_shared_tcp"];

/// The filters for HTTP connections.
pub(super) fn http_filters() -> impl Iterator<Item = hcm::HttpFilter> {
    HTTP.into_iter()
        .map(|(name, types)| http::discovered(name, types.iter().map(|type_url| type_url()).collect()))
}

/// Authorizes and forwards other connections, whose client is known at `stage`.
pub(super) fn authorized_tcp_proxy(stage: Stage, proxy: TcpProxy) -> impl Iterator<Item = lds::Filter> {
    let proxy = filter("envoy.filters.network.tcp_proxy", &after_gate(stage, log::with_tcp_logs(proxy)));
    TCP.into_iter().map(discovered::<TcpFilter>).chain([discovered::<Gate>(gate_name(stage)), proxy])
}

fn gate_name(stage: Stage) -> &'static str {
    match stage {
        Stage::Accept => "access_gate",
        Stage::Handshake => "access_gate_tls",
    }
}

/// A policy with its namespace and name.
type Named<'a, T> = (&'a str, &'a str, &'a T);

/// The policies for a workload.
#[derive(Debug, Default)]
struct Applying<'a> {
    /// Clients of Gateways have no identity.
    is_gateway: bool,
    rules: Vec<Named<'a, AuthorizationPolicy>>,
    /// Those of other clusters.
    shared: Vec<Named<'a, AuthorizationPolicy>>,
    tokens: Vec<Named<'a, RequestAuthentication>>,
    limits: Vec<Named<'a, RateLimitPolicy>>,
}

/// The namespaces and names of [`Applying`].
type Names = (bool, [Vec<(String, String)>; 4]);

impl Applying<'_> {
    fn names(&self) -> Names {
        fn names<T>(policies: &[Named<'_, T>]) -> Vec<(String, String)> {
            policies
                .iter()
                .map(|(namespace, name, _)| ((*namespace).to_owned(), (*name).to_owned()))
                .collect()
        }
        let names = [names(&self.rules), names(&self.shared), names(&self.tokens), names(&self.limits)];
        (self.is_gateway, names)
    }
}

/// The configurations of all filters, for workloads with the same policies. Labels would be no key: those of each Job are new.
#[derive(Debug, Default)]
pub(super) struct AccessRules {
    policies: Arc<SecurityPolicies>,
    trust_domain: Option<TrustDomain>,
    /// The clusters of authorizers, by the name of the authorizer.
    clusters: BTreeMap<String, String>,
    built: BTreeMap<Names, Arc<ByName>>,
}

impl AccessRules {
    /// Uses these policies from now on. `own` is the trust domain of the cluster, and `cluster` finds the one of a service.
    pub(super) fn update(
        &mut self,
        policies: &Arc<SecurityPolicies>,
        own: &TrustDomain,
        cluster: impl Fn(&ServicePortId) -> Option<String>,
    ) {
        let clusters = policies.authorizers.iter();
        let clusters =
            clusters.filter_map(|(name, authorizer)| Some((name.clone(), cluster(&authorizer.service)?)));
        let clusters: BTreeMap<_, _> = clusters.collect();
        if self.policies != *policies || self.trust_domain.as_ref() != Some(own) || self.clusters != clusters
        {
            let (policies, trust_domain) = (Arc::clone(policies), Some(own.clone()));
            *self = Self { policies, trust_domain, clusters, built: BTreeMap::new() };
        }
    }

    /// The names of the clusters that filters refer to.
    pub(super) fn clusters(&self) -> impl Iterator<Item = &String> {
        self.clusters.values()
    }

    /// The filters of a workload. As long as it is not known which policies apply, it accepts nothing.
    pub(super) fn of(&mut self, namespace: Option<&Namespace>, workload: PolicyTarget<'_>) -> Arc<ByName> {
        let policies = Arc::clone(&self.policies);
        let applying = namespace.map_or_else(
            || Some(Applying::default()),
            |namespace| {
                Some(Applying {
                    is_gateway: matches!(workload, PolicyTarget::Gateway(_)),
                    rules: policies.of(&policies.rules, namespace, workload)?,
                    shared: policies.of(&policies.shared, namespace, workload)?,
                    tokens: policies.of(&policies.tokens, namespace, workload)?,
                    limits: policies.of(&policies.limits, namespace, workload)?,
                })
            },
        );
        let (Some(applying), Some(own)) = (applying, &self.trust_domain) else {
            return Arc::new(filters(Filters::refusing()));
        };
        let build = || Arc::new(filters(Filters::new(&applying, &policies, &self.clusters, own)));
        Arc::clone(self.built.entry(applying.names()).or_insert_with(build))
    }
}

/// All filters as resources.
fn filters(filters: Filters) -> ByName {
    let Filters { tokens, log, ask, deny, allow, shared, limits, common_limits, strict_limits } = filters;
    let optional = [
        optional(ASK, ask.as_ref()),
        optional(COMMON_LIMITS, common_limits.as_ref()),
        optional(STRICT_LIMITS, strict_limits.as_ref()),
    ];
    let enforced = [&deny, &allow, &shared].map(|filter| filter.tcp.rules.as_ref());
    let gates = [Stage::Accept, Stage::Handshake]
        .map(|stage| extension(gate_name(stage), &gate(stage, enforced.into_iter().flatten())));
    let tcp: [TcpFilter; TCP.len()] = [log.tcp, deny.tcp, allow.tcp, shared.tcp];
    let tcp = TCP.into_iter().zip(tcp).map(|(name, filter)| extension(name, &filter));
    let http = [(LOG, log.http), (DENY, deny.http), (ALLOW, allow.http), (SHARED, shared.http)];
    let http = http.into_iter().map(|(name, filter)| extension(name, &filter));
    let all = http
        .chain(tcp)
        .chain(gates)
        .chain(optional)
        .chain([extension(TOKENS, &tokens), extension(LIMITS, &limits)]);
    all.map(|filter| (filter.name.clone(), Resource::new(&filter))).collect()
}

/// Envoy's listener waits for all filters. One that does nothing stands for a missing one.
fn optional<T: Name>(name: &str, filter: Option<&T>) -> TypedExtensionConfig {
    filter.map_or_else(|| extension(name, &HttpFilter::default()), |filter| extension(name, filter))
}

#[cfg(test)]
mod tests;
