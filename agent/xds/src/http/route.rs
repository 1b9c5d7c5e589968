//! RDS: selects the cluster of an HTTP request by its `Host` header.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId, UNREACHED_HEADER};
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::retry::host::previous_hosts::v3::PreviousHostsPredicate;
use agent_envoy_api::envoy::extensions::retry::priority::previous_priorities::v3::PreviousPrioritiesConfig;
use agent_policy::HashKey;
use federation_model::{AppProtocol, ServiceId};
use rds::header_matcher::HeaderMatchSpecifier;
use rds::route_action::ClusterSpecifier;
use rds::route_match::{ConnectMatcher, PathSpecifier};

use crate::common::filter_state;
use crate::common::listener::OUTBOUND_HTTP;
use crate::common::messages::{any, duration, header};

/// Maximum size of a request body that a standalone Envoy keeps to retry the request, in bytes. Sidecars keep Envoy's default of 1 MiB,
/// because parallel uploads would exceed their memory limit.
const MAX_RETRIED_BODY: u64 = 16 * 1024 * 1024;
/// Marks the response of a sidecar whose application has closed the connection. It may have processed the request.
pub(crate) const RESET_HEADER: &str = "isthmus-reset";

/// One virtual host per imported port that may serve HTTP, with the domains `<host>:<port>` and `<vip>:<port>`. The
/// first HTTP port of a service also has `<host>` and `<vip>`; ports without a declared protocol come last.
pub(crate) fn outbound_http(config: &GatewayConfig) -> rds::RouteConfiguration {
    let http = || config.egress.iter().filter(|(_, port)| port.app != AppProtocol::Tcp);
    let declared = http().filter(|(_, port)| port.app != AppProtocol::Undeclared);
    let mut main_ports: BTreeMap<&ServiceId, &ServicePortId> = BTreeMap::new();
    for (id, _) in declared.chain(http()) {
        main_ports.entry(&id.service).or_insert(id);
    }
    // Envoy rejects the whole configuration if a domain appears twice. VIPs should be unique, but one duplicate must not
    // affect all services.
    let mut used: BTreeSet<String> = BTreeSet::new();
    let mut hosts = Vec::new();
    for (id, port) in http() {
        let host = id.service.host();
        let number = id.port.get();
        let mut domains = vec![format!("{host}:{number}")];
        domains.extend(port.vip.iter().map(|vip| SocketAddr::new(*vip, number).to_string()));
        if main_ports.get(&id.service) == Some(&id) {
            domains.push(host);
            domains.extend(port.vip.iter().map(|vip| match vip {
                IpAddr::V4(v4) => v4.to_string(),
                IpAddr::V6(v6) => format!("[{v6}]"),
            }));
        }
        domains.retain(|domain| used.insert(domain.clone()));
        if !domains.is_empty() {
            hosts.push(virtual_host(id, port, domains));
        }
    }
    rds::RouteConfiguration {
        name: OUTBOUND_HTTP.to_owned(),
        virtual_hosts: hosts,
        // While a cluster is missing, only the requests to it fail, with 503.
        validate_clusters: Some(false),
        ..rds::RouteConfiguration::default()
    }
}

fn virtual_host(id: &ServicePortId, port: &EgressListener, domains: Vec<String>) -> rds::VirtualHost {
    let cluster = ClusterSpecifier::Cluster(id.envoy_cluster());
    let sticky = port.sticky.then_some(&HashKey::Client);
    rds::VirtualHost {
        domains,
        request_body_buffer_limit: Some(MAX_RETRIED_BODY),
        ..forward_all(id.envoy_cluster(), cluster, sticky)
    }
}

/// Forwards requests; those with the same key to the same target.
pub(crate) fn forward(cluster: ClusterSpecifier, hash: Option<&HashKey>) -> rds::RouteAction {
    rds::RouteAction {
        cluster_specifier: Some(cluster),
        hash_policy: hash.map(hash_policy).into_iter().collect(),
        // No timeout: only the client and the service know how long a request may take.
        timeout: Some(duration(Duration::ZERO)),
        retry_policy: Some(rds::RetryPolicy {
            // In these cases the request has not reached a workload, so a retry is safe.
            retry_on: "connect-failure,refused-stream,reset-before-request,retriable-headers".to_owned(),
            retriable_headers: vec![header(UNREACHED_HEADER, HeaderMatchSpecifier::PresentMatch(true))],
            num_retries: Some(2),
            retry_host_predicate: vec![rds::retry_policy::RetryHostPredicate {
                name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
                config_type: Some(rds::retry_policy::retry_host_predicate::ConfigType::TypedConfig(any(
                    &PreviousHostsPredicate {},
                ))),
            }],
            host_selection_retry_max_attempts: 3,
            // Retries at the next priority at once, before outlier detection ejects the failed targets.
            retry_priority: Some(rds::retry_policy::RetryPriority {
                name: "envoy.retry_priorities.previous_priorities".to_owned(),
                config_type: Some(rds::retry_policy::retry_priority::ConfigType::TypedConfig(any(
                    &PreviousPrioritiesConfig { update_frequency: 1 },
                ))),
            }),
            ..rds::RetryPolicy::default()
        }),
        ..rds::RouteAction::default()
    }
}

fn hash_policy(key: &HashKey) -> rds::route_action::HashPolicy {
    use rds::route_action::hash_policy::{Cookie, FilterState, Header, PolicySpecifier, QueryParameter};
    let specifier = match key {
        HashKey::Client => PolicySpecifier::FilterState(FilterState { key: filter_state::CLIENT.to_owned() }),
        HashKey::Header(name) => PolicySpecifier::Header(Header { header_name: name.clone() }),
        HashKey::QueryParameter(name) => {
            PolicySpecifier::QueryParameter(QueryParameter { name: name.clone() })
        }
        HashKey::Cookie { name, path, ttl } => PolicySpecifier::Cookie(Cookie {
            name: name.clone(),
            ttl: ttl.map(duration),
            path: path.clone().unwrap_or_default(),
        }),
    };
    rds::route_action::HashPolicy { policy_specifier: Some(specifier), terminal: false }
}

/// A virtual host without domains that forwards all requests as [`forward`] does.
pub(crate) fn forward_all(
    name: String,
    cluster: ClusterSpecifier,
    hash: Option<&HashKey>,
) -> rds::VirtualHost {
    let route = |path| rds::Route {
        r#match: Some(rds::RouteMatch { path_specifier: Some(path), ..rds::RouteMatch::default() }),
        action: Some(rds::route::Action::Route(forward(cluster.clone(), hash))),
        ..rds::Route::default()
    };
    // `CONNECT` requests have no path.
    let all = [PathSpecifier::Prefix("/".to_owned()), PathSpecifier::ConnectMatcher(ConnectMatcher {})];
    rds::VirtualHost { name, routes: all.map(route).into(), ..rds::VirtualHost::default() }
}
