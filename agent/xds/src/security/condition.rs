//! Conditions of policies, as Envoy checks them.

use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use agent_envoy_api::envoy::r#type::matcher::v3::{PathMatcher, StringMatcher, path_matcher};
use agent_policy::{
    AMBIGUOUS_PATH, Attribute, AuthorizationRule, ClientIdentity, Condition, Glob, IpRange,
    SecurityBehavior, glob_regex, path_condition,
};
use federation_model::TrustDomain;
use rbac::permission::Rule;
use rbac::principal::Identifier;

use super::certificate::without_identity;
use super::identity::{behind_gateway, gateway, identity};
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
    /// Whether the rules let clients in.
    pub(super) grants: bool,
    pub(super) protocol: RbacProtocol,
    /// Otherwise, the rules are for an ingress gateway.
    pub(super) is_sidecar: bool,
    pub(super) behavior: SecurityBehavior,
}

/// A condition about the client, or about what it does.
enum Part {
    Client(rbac::Principal),
    Request(rbac::Permission),
}

impl RuleEncoder<'_> {
    pub(super) fn rule(self, rule: &AuthorizationRule) -> rbac::Policy {
        let encode = |conditions: &[Condition]| {
            split(conditions.iter().map(|one| self.condition(one)).collect())
        };
        let (mut clients, mut requests) = encode(&rule.when);

        if !rule.from.is_empty() {
            clients.push(one_client(
                rule.from
                    .iter()
                    .map(|entry| all_clients(encode(entry).0))
                    .collect(),
            ));
        }

        if !rule.to.is_empty() {
            requests.push(one_request(
                rule.to
                    .iter()
                    .map(|entry| all_requests(encode(entry).1))
                    .collect(),
            ));
        }

        rbac::Policy {
            permissions: vec![all_requests(requests)],
            principals: vec![all_clients(clients)],
        }
    }

    fn condition(
        self,
        Condition {
            attribute,
            is_negated,
        }: &Condition,
    ) -> Part {
        let request = |rules: Vec<Rule>| {
            let any = one_request(rules.into_iter().map(permission).collect());
            Part::Request(if *is_negated {
                permission(Rule::NotRule(Box::new(any)))
            } else {
                any
            })
        };

        let client = |matching| Part::Client(if *is_negated { not(matching) } else { matching });
        let token = |claims: Vec<Identifier>| {
            client(one_client(claims.into_iter().map(principal).collect()))
        };

        let header = |name: &str, matchers: Vec<HeaderMatchSpecifier>| {
            let rules = matchers
                .into_iter()
                .map(|matcher| Rule::Header(header(name, matcher)));
            request(rules.collect())
        };

        let grants = self.grants != *is_negated;

        match attribute {
            Attribute::Identity(ids) => client(self.identities(ids, grants)),
            Attribute::Address(all) => client(self.source(all, false, grants)),
            Attribute::ForwardedAddress(all) => client(self.source(all, true, grants)),
            Attribute::Destination(all) => {
                request(all.iter().map(range).map(Rule::DestinationIp).collect())
            }
            Attribute::Port(ports) => request(
                ports
                    .iter()
                    .map(|port| Rule::DestinationPort(port.get().into()))
                    .collect(),
            ),
            Attribute::ServerName(names) => request(
                names
                    .iter()
                    .map(|name| Rule::RequestedServerName(glob(name)))
                    .collect(),
            ),
            Attribute::Host(hosts) => header(
                ":authority",
                hosts.iter().map(|host| self.host(host, grants)).collect(),
            ),
            Attribute::Method(methods) => header(
                ":method",
                methods.iter().map(|name| method(name, grants)).collect(),
            ),
            Attribute::Header(name, values) => header(name, values.iter().map(value).collect()),
            Attribute::TokenSubject(subjects) => {
                token(subjects.iter().flat_map(jwt::subject).collect())
            }
            Attribute::Claim(names, values) => token(
                values
                    .iter()
                    .map(|value| jwt::claim(names, value))
                    .collect(),
            ),
            Attribute::Path(paths) => request(
                paths
                    .iter()
                    .map(|path| url_path(text(&path_condition(path, grants))))
                    .collect(),
            ),
        }
    }

    fn identities(self, ids: &[ClientIdentity], grants: bool) -> rbac::Principal {
        let named = one_client(
            ids.iter()
                .map(|id| identity(id, self.own, grants))
                .collect(),
        );

        // The local gateway connects for pods without an identity.
        let mut conditions = vec![named, not(gateway(self.own.as_str()))];

        // Only an ingress gateway serves certificates with several URI names.
        if grants && !self.is_sidecar {
            conditions.push(not(without_identity()));
        }

        all_clients(conditions)
    }

    fn host(self, host: &Glob, grants: bool) -> HeaderMatchSpecifier {
        // Istio compares the port too. A client could then avoid a rule that denies, because routes
        // ignore the port.
        let port = if grants && self.behavior.allow_compares_host_port {
            ""
        } else {
            "(:[0-9]+)?"
        };

        let pattern = format!("(?i){}{port}", glob_regex(host, "."));
        HeaderMatchSpecifier::StringMatch(regex(pattern))
    }

    /// Clients with an address in the ranges. An east-west gateway hides the address, which can
    /// then be in any range.
    fn source(self, ranges: &[IpRange], is_forwarded: bool, grants: bool) -> rbac::Principal {
        let identifier = if is_forwarded {
            Identifier::RemoteIp
        } else {
            Identifier::DirectRemoteIp
        };

        let in_range = one_client(
            ranges
                .iter()
                .map(range)
                .map(identifier)
                .map(principal)
                .collect(),
        );

        if !self.is_sidecar {
            return in_range;
        }

        let mut hidden = behind_gateway(self.own);
        if is_forwarded && self.protocol == RbacProtocol::Http {
            let named = header("x-forwarded-for", HeaderMatchSpecifier::PresentMatch(true));
            hidden = all_clients(vec![hidden, not(principal(Identifier::Header(named)))]);
        }

        if grants {
            all_clients(vec![in_range, not(hidden)])
        } else {
            one_client(vec![in_range, hidden])
        }
    }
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

fn split(parts: Vec<Part>) -> (Vec<rbac::Principal>, Vec<rbac::Permission>) {
    let mut clients = Vec::new();
    let mut requests = Vec::new();
    for part in parts {
        match part {
            Part::Client(client) => clients.push(client),
            Part::Request(request) => requests.push(request),
        }
    }

    (clients, requests)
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
fn method(name: &Glob, grants: bool) -> HeaderMatchSpecifier {
    // `*` becomes a regular expression, for which Envoy rejects this flag.
    let ignore_case = !grants && *name != Glob::Any;
    HeaderMatchSpecifier::StringMatch(StringMatcher {
        ignore_case,
        ..glob(name)
    })
}
