//! Compiles the checks of a connection to Envoy's filters: [`certificate`] and [`peers`] first,
//! then JWT validation, authorization and rate limits.
//!
//! Envoy requests their configurations by name (ECDS), so a changed policy closes no connection and
//! applies to the next request on it.

pub(crate) mod certificate;
mod condition;
mod ext_authz;
pub(crate) mod forwarded;
pub(crate) mod gate;
pub(crate) mod identity;
pub(crate) mod jwt;
mod limits;
mod log;
pub(crate) mod logic;
mod metrics;
pub(crate) mod peers;
mod rejected;
mod rules;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_data_plane::sidecars::PortSet;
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
use agent_inject::scrape::ScrapeTarget;
use agent_ir::memo::Cache;
use agent_ir::{BackendId, ForwardedExports, Ir, Proxy, Role, TargetPorts};
use agent_policy::{EffectivePolicies, ExportScopes, PolicySet, SecurityPolicies};
use prost::Name;

use self::gate::{Stage, gate};
use super::http;
use crate::common::listener::{after_gate, discovered, filter};
use crate::common::messages::extension;
use crate::resource::{Resource, ResourceSet, ResourceType, Resources, Snapshot};
use crate::upstream;

pub(crate) use self::log::{audit_log, plain_text_log, with_logs};
pub(crate) use self::rejected::{deny_all, is_check, sources};

/// The format of the URI names in the client's certificate. After
/// [`certificate::require_identity`], that is the client's identity.
pub(crate) const PEER: &str = "%DOWNSTREAM_PEER_URI_SAN%";

/// The name of a filter, and the types that its configuration can have.
type FilterTypes = (&'static str, &'static [fn() -> String]);

/// The filters for HTTP, in their order.
const HTTP: [FilterTypes; 9] = [
    (JWT, &[JwtAuthentication::type_url]),
    (AUDIT, &[HttpFilter::type_url]),
    (EXT_AUTHZ, &[ExtAuthz::type_url, HttpFilter::type_url]),
    (DENY, &[HttpFilter::type_url]),
    (ALLOW, &[HttpFilter::type_url]),
    (SHARED, &[HttpFilter::type_url]),
    (LIMITS, &[LocalRateLimit::type_url]),
    (GLOBAL_LIMITS, &[RateLimit::type_url, HttpFilter::type_url]),
    (STRICT_LIMITS, &[RateLimit::type_url, HttpFilter::type_url]),
];
const JWT: &str = "access_tokens";
/// Marks the requests for an authorizer that runs first. See [`ask_first`].
const MARK: &str = "access_mark";
const AUDIT: &str = "access_log";
const EXT_AUTHZ: &str = "access_ask";
const DENY: &str = "access_deny";
const ALLOW: &str = "access_allow";
const SHARED: &str = "access_allow_shared";
const LIMITS: &str = "access_limits";
/// Global rate limits, without and with `onFailure: Refuse`.
const GLOBAL_LIMITS: &str = "access_common_limits";
const STRICT_LIMITS: &str = "access_strict_limits";
/// The same for other connections.
const TCP: [&str; 4] = [
    "access_log_tcp",
    "access_deny_tcp",
    "access_allow_tcp",
    "access_allow_shared_tcp",
];

/// The filters for HTTP connections.
pub(crate) fn http_filters() -> impl Iterator<Item = hcm::HttpFilter> {
    HTTP.into_iter().map(|(name, types)| {
        http::discovered(name, types.iter().map(|type_url| type_url()).collect())
    })
}

/// Moves the authorizer before JWT validation, as in Istio: a login proxy turns a cookie into the
/// token.
///
/// [`AUDIT`] can depend on claims, so it stays, and a new filter marks the requests. [`AUDIT`]
/// marks them too, because a draining filter chain with the other order uses the same
/// configurations.
pub(crate) fn ask_first(filters: &mut Vec<hcm::HttpFilter>) {
    // The names in a waypoint end with the UID of a pod.
    let position = |name: &str| {
        filters
            .iter()
            .position(|filter| filter.name.split('/').next() == Some(name))
    };
    let (Some(jwt), Some(ask)) = (position(JWT), position(EXT_AUTHZ)) else {
        return;
    };

    let ask = filters.remove(ask);
    let mark = http::discovered(
        &ask.name.replacen(EXT_AUTHZ, MARK, 1),
        vec![HttpFilter::type_url()],
    );
    filters.insert(jwt, ask);
    filters.insert(jwt, mark);
}

/// Those that have no counterpart for TCP, for requests on a connection that the rules for TCP have
/// allowed.
pub(crate) fn token_and_limit_filters() -> impl Iterator<Item = hcm::HttpFilter> {
    http_filters().filter(|filter| {
        [JWT, LIMITS, GLOBAL_LIMITS, STRICT_LIMITS].contains(&filter.name.as_str())
    })
}

/// The name that an HTTP filter has in Istio and in Envoy's documentation.
pub(crate) fn envoy_name(filter: &str) -> &str {
    match filter {
        JWT => "envoy.filters.http.jwt_authn",
        EXT_AUTHZ => "envoy.filters.http.ext_authz",
        DENY | ALLOW | SHARED => "envoy.filters.http.rbac",
        other => other,
    }
}

/// Authorizes and forwards other connections, whose client is known at `stage`.
pub(crate) fn authorized_tcp_proxy(
    stage: Stage,
    proxy: TcpProxy,
) -> impl Iterator<Item = lds::Filter> {
    tcp_filters(stage).chain([tcp_proxy(stage, proxy)])
}

pub(crate) fn tcp_filters(stage: Stage) -> impl Iterator<Item = lds::Filter> {
    TCP.into_iter()
        .map(discovered::<TcpFilter>)
        .chain([discovered::<Gate>(gate_name(stage))])
}

/// The proxy after [`tcp_filters`].
pub(crate) fn tcp_proxy(stage: Stage, proxy: TcpProxy) -> lds::Filter {
    let client = match stage {
        Stage::Accept => PEER,
        Stage::Handshake => certificate::VERIFIED_CLIENT,
    };
    filter(
        "envoy.filters.network.tcp_proxy",
        &after_gate(stage, log::with_tcp_logs(proxy, client)),
    )
}

fn gate_name(stage: Stage) -> &'static str {
    match stage {
        Stage::Accept => "access_gate",
        Stage::Handshake => "access_gate_tls",
    }
}

type PeerInput = (
    Arc<ExportScopes>,
    TargetPorts,
    Option<Arc<ForwardedExports>>,
    PortSet,
);
type MetricsInput = (Option<Arc<PolicySet>>, Vec<ScrapeTarget>);
type Input = (Arc<SecurityPolicies>, Arc<BTreeMap<String, BackendId>>);

/// Compiles [`ConnectionChecks`] to filters, once for all Envoys with the same checks.
#[derive(Debug, Default)]
pub(crate) struct SecurityFilters {
    peers: Cache<Arc<Trust>, PeerInput, ResourceSet>,
    policies: Cache<Input, Option<Arc<PolicySet>>, Resources>,
    metrics: Cache<Arc<SecurityPolicies>, MetricsInput, ResourceSet>,
}

impl SecurityFilters {
    pub(crate) fn add(&mut self, proxy: Proxy<'_>, snapshot: &mut Snapshot) {
        let ir = proxy.ir;
        let checks = LazyCell::new(|| proxy.checks());

        if has_peer_filters(proxy.role) {
            let (ports, forwarded) = match proxy.role {
                Role::Sidecar(Some(pod)) => (
                    ir.exported_ports(pod),
                    ir.forwarded_exports.get(&pod.namespace),
                ),
                _ => (TargetPorts::new(), None),
            };

            let key = (
                Arc::clone(&checks.exports),
                ports.clone(),
                forwarded.cloned(),
                checks.mtls_required.clone(),
            );

            let filters = self.peers.get(Arc::clone(&checks.trust), key, |_| {
                peers::filters(&checks, &ports, forwarded.map(AsRef::as_ref))
            });
            snapshot.add(ResourceType::Extension, ResourceSet::clone(&filters));
        }

        // A waypoint has the policies of each of its pods instead.
        if !matches!(proxy.role, Role::Waypoint(..)) {
            let input = (Arc::clone(&ir.policies.all), Arc::clone(&ir.authorizers));
            let set = proxy.class().map(|class| ir.policies.set(&class));
            let filters = self
                .policies
                .get(input, set, |_| filters(ir, &checks.policies));
            snapshot.share(ResourceType::Extension, &filters);
        }
    }

    /// Adds the filter for the metrics that a sidecar reads from its application.
    pub(crate) fn add_for_metrics(
        &mut self,
        proxy: Proxy<'_>,
        targets: &[ScrapeTarget],
        snapshot: &mut Snapshot,
    ) {
        if targets.is_empty() {
            return;
        }

        let ir = proxy.ir;
        let set = proxy.class().map(|class| ir.policies.set(&class));
        let all = Arc::clone(&ir.policies.all);
        let filter = self.metrics.get(all, (set, targets.to_vec()), |_| {
            metrics::filter(&proxy.checks().policies, &ir.trust().trust_domain, targets)
        });
        snapshot.add(ResourceType::Extension, ResourceSet::clone(&filter));
    }
}

/// Whether an Envoy discovers the filters of [`peers`]. A standalone Envoy has these checks in its
/// listeners.
pub(crate) fn has_peer_filters(role: Role<'_>) -> bool {
    match role {
        Role::Sidecar(_) | Role::Waypoint(..) => true,
        Role::Ingress(gateway) => {
            gateway.is_some_and(|(_, gateway)| gateway.listeners.accepts_mesh_mtls())
        }
        Role::Standalone(_) => false,
    }
}

/// `client` is the format of the key for limits per client.
fn http_configs(
    ir: &Ir,
    policies: &EffectivePolicies,
    rules: &[HttpFilter; 4],
    client: &str,
) -> Vec<TypedExtensionConfig> {
    let ext_authz = policies.authorizer.as_ref().map(|(name, authorizer)| {
        // Without a cluster, each check fails.
        ext_authz::filter(
            authorizer,
            &ir.authorizers
                .get(name)
                .map_or_else(|| "unknown authorizer".to_owned(), upstream::name),
        )
    });
    let mut tokens = jwt::filter(&policies.authentications, &policies.jwks);
    // The routes of a gateway can depend on claims.
    tokens
        .providers
        .values_mut()
        .for_each(|provider| provider.clear_route_cache = policies.is_ingress);
    let others = [
        extension(JWT, &tokens),
        optional(EXT_AUTHZ, ext_authz.as_ref()),
        extension(LIMITS, &limits::filter(policies, client)),
        optional(
            GLOBAL_LIMITS,
            limits::global_filter(policies, client, false).as_ref(),
        ),
        optional(
            STRICT_LIMITS,
            limits::global_filter(policies, client, true).as_ref(),
        ),
    ];
    let [audit, ..] = rules;
    let mut mark = None;
    if ir.policies.all.http.behavior.authorizer_precedes_tokens {
        mark = Some(extension(
            MARK,
            &HttpFilter {
                rules: None,
                ..audit.clone()
            },
        ));
    }

    [AUDIT, DENY, ALLOW, SHARED]
        .into_iter()
        .zip(rules)
        .map(|(name, filter)| extension(name, filter))
        .chain(others)
        .chain(mark)
        .collect()
}

fn filters(ir: &Ir, policies: &EffectivePolicies) -> Resources {
    let (http, tcp) = rules::filters(policies, &ir.trust().trust_domain);
    let [_audit, enforced @ ..] = &tcp;
    let gates = [Stage::Accept, Stage::Handshake].map(|stage| {
        extension(
            gate_name(stage),
            &gate(stage, enforced.iter().flat_map(|filter| &filter.rules)),
        )
    });

    let client = if policies.is_ingress {
        "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"
    } else {
        PEER
    };

    let http = http_configs(ir, policies, &http, client).into_iter();
    let tcp = TCP
        .into_iter()
        .zip(&tcp)
        .map(|(name, filter)| extension(name, filter));

    Resources::shared(
        http.chain(tcp)
            .chain(gates)
            .map(|filter| (filter.name.clone(), Resource::new(&filter)))
            .collect(),
    )
}

/// Envoy's listener waits for all filters. One that does nothing stands for a missing one.
fn optional<T: Name>(name: &str, filter: Option<&T>) -> TypedExtensionConfig {
    filter.map_or_else(
        || extension(name, &HttpFilter::default()),
        |filter| extension(name, filter),
    )
}

#[cfg(test)]
mod tests;
