//! Conditions of policies, as Envoy checks them. `agent/policy/src/access/evaluate.rs` evaluates the
//! same rules without Envoy.

use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use agent_envoy_api::envoy::r#type::matcher::v3::{PathMatcher, StringMatcher, path_matcher};
use agent_policy::{
    AMBIGUOUS_PATH, AddressSet, Attribute, AuthorizationRule, ClientIdentity, Condition,
    EnforcementPoint, Glob, IpRange, MatchEffect, SecurityBehavior, glob_regex, path_condition,
};
use federation_model::TrustDomain;
use ipnet::IpNet;
use rbac::permission::Rule;
use rbac::principal::Identifier;

use super::certificate::without_identity;
use super::identity::{any_identity, behind_gateway, gateway, identity};
use super::jwt;
use super::logic::{
    all_clients, all_requests, not, one_client, one_request, permission, policy, principal,
};
use crate::common::messages::{exact, glob, header, regex};
use crate::http::rules::text;

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RbacProtocol {
    Http,
    Tcp,
}

/// Encodes the rules of one filter.
#[derive(Debug, Clone, Copy)]
pub(super) struct RuleEncoder<'a> {
    /// The trust domain of the cluster.
    pub(super) own: &'a TrustDomain,
    pub(super) effect: MatchEffect,
    pub(super) protocol: RbacProtocol,
    pub(super) point: EnforcementPoint,
    pub(super) behavior: SecurityBehavior,
}

/// A condition about the client, or about what it does.
enum Part {
    Client(rbac::Principal),
    Request(rbac::Permission),
}

#[derive(Default)]
struct Parts {
    clients: Vec<rbac::Principal>,
    requests: Vec<rbac::Permission>,
}

/// Which address of a client a condition reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Address {
    /// That of the connection.
    Peer,
    /// That in `X-Forwarded-For`, or else that of the connection.
    Forwarded,
}

impl RuleEncoder<'_> {
    /// Envoy has separate trees for the client and for the request, and both must match. Validation
    /// leaves only conditions on the client in `from`, and only those on the request in `to`.
    pub(super) fn rule(self, rule: &AuthorizationRule) -> rbac::Policy {
        let mut all = self.conditions(&rule.when);

        if !rule.from.is_empty() {
            let entries = rule
                .from
                .iter()
                .map(|it| all_clients(self.conditions(it).clients));
            all.clients.push(one_client(entries.collect()));
        }

        if !rule.to.is_empty() {
            let entries = rule
                .to
                .iter()
                .map(|it| all_requests(self.conditions(it).requests));
            all.requests.push(one_request(entries.collect()));
        }

        rbac::Policy {
            permissions: vec![all_requests(all.requests)],
            principals: vec![all_clients(all.clients)],
        }
    }

    fn conditions(self, conditions: &[Condition]) -> Parts {
        let mut parts = Parts::default();
        for Condition {
            attribute,
            is_negated,
            pod_addresses,
        } in conditions
        {
            let part = match self.values(attribute, self.effect.of_values(*is_negated)) {
                Part::Client(client) if !pod_addresses.is_empty() => {
                    Part::Client(one_client(vec![client, self.named_pods(pod_addresses)]))
                }
                part => part,
            };

            match part {
                Part::Client(client) if *is_negated => parts.clients.push(not(client)),
                Part::Client(client) => parts.clients.push(client),
                Part::Request(request) if *is_negated => {
                    parts
                        .requests
                        .push(permission(Rule::NotRule(Box::new(request))));
                }
                Part::Request(request) => parts.requests.push(request),
            }
        }

        parts
    }

    /// Matches if the attribute has one of the listed values.
    fn values(self, attribute: &Attribute, effect: MatchEffect) -> Part {
        match attribute {
            Attribute::Identity(ids) => Part::Client(self.identities(ids, effect)),
            Attribute::Address(all) => Part::Client(self.source(all, Address::Peer, effect)),
            Attribute::ForwardedAddress(all) => {
                Part::Client(self.source(all, Address::Forwarded, effect))
            }
            Attribute::Destination(all) => any_rule(all.iter().map(range).map(Rule::DestinationIp)),
            Attribute::Port(ports) => any_rule(
                ports
                    .iter()
                    .map(|port| Rule::DestinationPort(port.get().into())),
            ),
            Attribute::ServerName(names) => {
                any_rule(names.iter().map(glob).map(Rule::RequestedServerName))
            }
            Attribute::Host(hosts) => any_header(
                ":authority",
                hosts.iter().map(|host| self.host(host, effect)),
            ),
            Attribute::Method(methods) => {
                any_header(":method", methods.iter().map(|name| method(name, effect)))
            }
            Attribute::Header(name, values) => any_header(name, values.iter().map(value)),
            Attribute::TokenSubject(subjects) => any_claim(subjects.iter().flat_map(jwt::subject)),
            Attribute::Claim(names, values) => {
                any_claim(values.iter().map(|value| jwt::claim(names, value)))
            }
            Attribute::Path(paths) => any_rule(
                paths
                    .iter()
                    .map(|path| url_path(text(&path_condition(path, effect)))),
            ),
        }
    }

    fn identities(self, ids: &[ClientIdentity], effect: MatchEffect) -> rbac::Principal {
        let named = one_client(
            ids.iter()
                .map(|id| identity(id, self.own, effect))
                .collect(),
        );

        // The local gateway connects for pods without an identity.
        let mut conditions = vec![named, not(gateway(self.own.as_str()))];

        // Only an ingress gateway serves certificates with several URI names.
        if effect.grants() && self.point == EnforcementPoint::IngressGateway {
            conditions.push(not(without_identity()));
        }

        all_clients(conditions)
    }

    /// The clients at these addresses that have no identity of their own.
    fn named_pods(self, addresses: &AddressSet) -> rbac::Principal {
        let is_unnamed = one_client(vec![not(any_identity()), gateway(self.own.as_str())]);
        all_clients(vec![is_unnamed, peers_in(addresses.blocks())])
    }

    fn host(self, host: &Glob, effect: MatchEffect) -> HeaderMatchSpecifier {
        // Istio compares the port too. A client could then avoid a rule that denies, because routes
        // ignore the port.
        let port = if effect.grants() && self.behavior.allow_compares_host_port {
            ""
        } else {
            "(:[0-9]+)?"
        };

        let pattern = format!("(?i){}{port}", glob_regex(host, "."));
        HeaderMatchSpecifier::StringMatch(regex(pattern))
    }

    /// Clients with an address in the ranges. An east-west gateway hides the address, which can
    /// then be in any range.
    fn source(self, ranges: &[IpRange], address: Address, effect: MatchEffect) -> rbac::Principal {
        let identifier = match address {
            Address::Peer => Identifier::DirectRemoteIp,
            Address::Forwarded => Identifier::RemoteIp,
        };

        let in_range = one_client(
            ranges
                .iter()
                .map(range)
                .map(identifier)
                .map(principal)
                .collect(),
        );

        if self.point == EnforcementPoint::IngressGateway {
            return in_range;
        }

        let mut hidden = behind_gateway(self.own);
        if address == Address::Forwarded && self.protocol == RbacProtocol::Http {
            let named = header("x-forwarded-for", HeaderMatchSpecifier::PresentMatch(true));
            hidden = all_clients(vec![hidden, not(principal(Identifier::Header(named)))]);
        }

        if effect.grants() {
            all_clients(vec![in_range, not(hidden)])
        } else {
            one_client(vec![in_range, hidden])
        }
    }
}

/// Connections from these blocks of addresses.
pub(super) fn peers_in(blocks: impl Iterator<Item = IpNet>) -> rbac::Principal {
    let ranges = blocks.map(|block| Identifier::DirectRemoteIp(range(&IpRange(block))));
    one_client(ranges.map(principal).collect())
}

/// Requests with an ambiguous path.
pub(super) fn ambiguous_path() -> rbac::Policy {
    policy(
        url_path(regex(AMBIGUOUS_PATH.to_owned())),
        all_clients(Vec::new()),
    )
}

/// `CONNECT` requests. If the server answers 200, Envoy does not read the requests that follow.
pub(super) fn tunnel() -> rbac::Policy {
    let method = header(
        ":method",
        HeaderMatchSpecifier::StringMatch(exact("CONNECT".to_owned())),
    );
    policy(Rule::Header(method), all_clients(Vec::new()))
}

fn any_rule(rules: impl Iterator<Item = Rule>) -> Part {
    Part::Request(one_request(rules.map(permission).collect()))
}

fn any_header(name: &str, values: impl Iterator<Item = HeaderMatchSpecifier>) -> Part {
    any_rule(values.map(|value| Rule::Header(header(name, value))))
}

fn any_claim(claims: impl Iterator<Item = Identifier>) -> Part {
    Part::Client(one_client(claims.map(principal).collect()))
}

fn range(IpRange(range): &IpRange) -> CidrRange {
    CidrRange {
        address_prefix: range.addr().to_string(),
        prefix_len: Some(range.prefix_len().into()),
    }
}

fn url_path(path: StringMatcher) -> Rule {
    Rule::UrlPath(PathMatcher {
        rule: Some(path_matcher::Rule::Path(path)),
    })
}

fn value(value: &Glob) -> HeaderMatchSpecifier {
    match value {
        Glob::Any => HeaderMatchSpecifier::PresentMatch(true),
        _ => HeaderMatchSpecifier::StringMatch(glob(value)),
    }
}

/// Some servers read `post` as `POST`, so a rule that denies ignores the case.
fn method(name: &Glob, effect: MatchEffect) -> HeaderMatchSpecifier {
    // `*` becomes a regular expression, for which Envoy rejects this flag.
    let ignore_case = !effect.grants() && *name != Glob::Any;
    HeaderMatchSpecifier::StringMatch(StringMatcher {
        ignore_case,
        ..glob(name)
    })
}
