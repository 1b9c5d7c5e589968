//! The checks of [`Trust::admit`] as RBAC filters: export scopes, revocations and the mTLS mode.
//! They precede all AuthorizationPolicies.

mod forwarded_exports;

use std::collections::BTreeMap;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{ServicePortId, Trust};
use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::config::rbac::v3::permission::{Rule, Set};
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Policy, Principal, Rbac};
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpRbac;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as NetworkRbac;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as Gate;
use agent_ir::{ForwardedExports, TargetPorts};
use agent_policy::ConnectionChecks;
use federation_model::{ExportScope, Revoked, TrustDomain};
use prost::Name;

use super::certificate::{authenticated, require_identity, with_serial};
use super::gate::{Stage, gate};
use super::identity::{any_identity, gateway};
use super::logic::{all_clients, not, one_client, one_request, permission, policy};
use crate::common::listener::discovered;
use crate::common::messages::{exact, extension, prefix, suffix};
use crate::http;
use crate::resource::{Resource, ResourceSet};

const ALLOW: &str = "authorization";
const DENY: &str = "peers_deny";
const DENY_REQUESTS: &str = "peers_deny_requests";
const GATE: &str = "peers_gate";

/// For connections with mTLS.
pub(crate) fn network_filters() -> Vec<Filter> {
    [
        require_identity(),
        [ALLOW, DENY].map(discovered::<NetworkRbac>),
    ]
    .concat()
}

/// For TCP connections with mTLS.
pub(crate) fn tcp_gate() -> Filter {
    discovered::<Gate>(GATE)
}

/// For requests on connections that were accepted before the rules changed.
pub(crate) fn http_filter() -> HttpFilter {
    http::discovered(DENY_REQUESTS, vec![HttpRbac::type_url()])
}

/// The configurations of these filters.
pub(super) fn filters(
    checks: &ConnectionChecks,
    exported_ports: &TargetPorts,
    forwarded: Option<&ForwardedExports>,
) -> ResourceSet {
    let mut allow = allowed(checks, exported_ports);
    if let Some(forwarded) = forwarded {
        allow
            .policies
            .extend(forwarded_exports::policies(&checks.trust, forwarded));
    }

    let deny = denied(checks);

    let network = |rules| NetworkRbac {
        rules,
        stat_prefix: "inbound.".to_owned(),
        ..NetworkRbac::default()
    };
    let filters = [
        extension(GATE, &gate(Stage::Handshake, deny.iter().chain([&allow]))),
        extension(ALLOW, &network(Some(allow))),
        extension(DENY, &network(deny.clone())),
        extension(
            DENY_REQUESTS,
            &HttpRbac {
                rules: deny,
                ..HttpRbac::default()
            },
        ),
    ];
    filters
        .iter()
        .map(|filter| (filter.name.clone(), Resource::new(filter)))
        .collect()
}

/// The rules of a listener that serves one exported port. Without a scope, they deny all clients.
pub(crate) fn single_export(trust: &Trust, scope: Option<&ExportScope>) -> Rbac {
    let principals = scope
        .map(|scope| in_scope(trust, scope))
        .unwrap_or_default();
    let mut rules = Rbac {
        action: Action::Allow.into(),
        ..Rbac::default()
    };

    if !principals.is_empty() {
        rules.policies.insert(
            "scope".to_owned(),
            Policy {
                permissions: vec![permission(Rule::Any(true))],
                principals,
            },
        );
    }

    rules
}

/// Workloads of the local trust domain, and those of clusters in the scope of an export.
fn allowed(
    ConnectionChecks { trust, exports, .. }: &ConnectionChecks,
    exported_ports: &TargetPorts,
) -> Rbac {
    let local = policy(Rule::Any(true), not_revoked(trust, &trust.trust_domain));
    let mut policies = BTreeMap::from([("local trust domain".to_owned(), local)]);

    for (id, ports) in exported_ports {
        let Some(scope) = exports.get(id) else {
            continue;
        };

        // A client with a route to the pod could name the export, and connect to another port.
        let ports = ports
            .iter()
            .map(|port| permission(Rule::DestinationPort((*port).into())));

        let rules = vec![permission(names_export(id)), one_request(ports.collect())];
        policies.insert(
            id.to_string(),
            policy(
                Rule::AndRules(Set { rules }),
                one_client(in_scope(trust, scope)),
            ),
        );
    }
    Rbac {
        action: Action::Allow.into(),
        policies,
    }
}

/// The rules that also apply to each request of an open connection. `None` if there are none.
fn denied(
    ConnectionChecks {
        trust,
        exports,
        mtls_required,
        ..
    }: &ConnectionChecks,
) -> Option<Rbac> {
    let mut policies = BTreeMap::new();
    for domain in trust.bundles.keys() {
        if let Some(revoked) = revoked(trust, domain) {
            let clients = all_clients(vec![revoked, of_domain(domain)]);
            policies.insert(
                format!("revoked in {domain}"),
                policy(Rule::Any(true), clients),
            );
        }
    }

    for (id, scope) in exports
        .iter()
        .filter(|(_, scope)| **scope != ExportScope::All)
    {
        policies.insert(
            id.to_string(),
            policy(names_export(id), not(one_client(in_scope(trust, scope)))),
        );
    }

    if *mtls_required != PortSet::default() {
        policies.insert(
            "mTLS required".to_owned(),
            without_mtls(mtls_required, &trust.trust_domain),
        );
    }

    if policies.is_empty() {
        None
    } else {
        Some(Rbac {
            action: Action::Deny.into(),
            policies,
        })
    }
}

/// Clients without mTLS on these ports. Those of the local east-west gateway sent plaintext to it.
fn without_mtls(
    PortSet {
        by_default,
        exceptions,
    }: &PortSet,
    own: &TrustDomain,
) -> Policy {
    let listed = one_request(
        exceptions
            .iter()
            .map(|port| permission(Rule::DestinationPort((*port).into())))
            .collect(),
    );

    Policy {
        permissions: vec![if *by_default {
            permission(Rule::NotRule(Box::new(listed)))
        } else {
            listed
        }],
        principals: vec![not(any_identity()), gateway(own.as_str())],
    }
}

/// Connections to an exported port or one of its subsets.
fn names_export(id: &ServicePortId) -> Rule {
    let (start, end) = id.sni_affixes();
    Rule::AndRules(Set {
        rules: [prefix(start), suffix(end)]
            .map(Rule::RequestedServerName)
            .map(permission)
            .into(),
    })
}

fn in_scope(trust: &Trust, scope: &ExportScope) -> Vec<Principal> {
    trust
        .domains_in(scope)
        .map(|domain| not_revoked(trust, domain))
        .collect()
}

fn of_domain(domain: &TrustDomain) -> Principal {
    authenticated(prefix(format!("spiffe://{domain}/")))
}

fn not_revoked(trust: &Trust, domain: &TrustDomain) -> Principal {
    all_clients(
        [of_domain(domain)]
            .into_iter()
            .chain(revoked(trust, domain).map(not))
            .collect(),
    )
}

/// `None` if the trust domain has no revocations.
fn revoked(trust: &Trust, domain: &TrustDomain) -> Option<Principal> {
    let clients = trust.revocations(domain).map(|revoked| match revoked {
        Revoked::Identity(id) => authenticated(exact(id.to_string())),
        Revoked::Certificate(serial) => with_serial(serial),
    });

    let clients: Vec<_> = clients.collect();
    if clients.is_empty() {
        None
    } else {
        Some(one_client(clients))
    }
}
