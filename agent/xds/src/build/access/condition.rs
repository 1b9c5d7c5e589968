//! Conditions of policies, as Envoy checks them.

use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::config::route::v3::{HeaderMatcher, header_matcher::HeaderMatchSpecifier};
use agent_envoy_api::envoy::r#type::matcher::v3::{PathMatcher, StringMatcher, path_matcher};
use agent_policy::{
    AMBIGUOUS_PATH, Attribute, AuthorizationRule, Condition, Glob, IpRange, glob_regex, path_condition,
};
use federation_model::TrustDomain;
use rbac::permission::Rule;
use rbac::principal::Identifier;

use super::identity::{behind_gateway, gateway, identity};
use super::logic::{all_clients, all_requests, not, one_client, one_request, permission, policy, principal};
use super::tokens;
use crate::build::http_rules::text;
use crate::build::messages::{exact, glob, regex};

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Tcp,
}

/// Translates the rules of one filter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Translator<'a> {
    /// The trust domain of the cluster.
    pub(super) own: &'a TrustDomain,
    /// Whether the rules let clients in.
    pub(super) grants: bool,
    pub(super) protocol: Protocol,
    /// Otherwise, the rules are for an ingress gateway.
    pub(super) is_sidecar: bool,
}

/// A condition about the client, or about what it does.
enum Part {
    Client(rbac::Principal),
    Request(rbac::Permission),
}

impl Translator<'_> {
    /// `None` if the rule matches nothing.
    pub(super) fn rule(self, rule: &AuthorizationRule) -> Option<rbac::Policy> {
        let (clients, requests) = split(self.all_of(&rule.when)?);
        let from = self.entries(&rule.from)?.into_iter().map(|parts| all_clients(split(parts).0));
        let to = self.entries(&rule.to)?.into_iter().map(|parts| all_requests(split(parts).1));
        let from = Some(from.collect::<Vec<_>>()).filter(|from| !from.is_empty()).map(one_client);
        let to = Some(to.collect::<Vec<_>>()).filter(|to| !to.is_empty()).map(one_request);
        Some(rbac::Policy {
            permissions: vec![all_requests(requests.into_iter().chain(to).collect())],
            principals: vec![all_clients(clients.into_iter().chain(from).collect())],
        })
    }

    /// The entries that can match; `None` if there are only others.
    fn entries(self, entries: &[Vec<Condition>]) -> Option<Vec<Vec<Part>>> {
        let possible: Vec<_> = entries.iter().filter_map(|entry| self.all_of(entry)).collect();
        (entries.is_empty() || !possible.is_empty()).then_some(possible)
    }

    /// Other connections than HTTP have no requests. Conditions about them are then false in policies that allow, and ignored in
    /// those that refuse: none of them lets a client in that it should not.
    fn all_of(self, conditions: &[Condition]) -> Option<Vec<Part>> {
        let mut parts = Vec::new();
        for condition in conditions {
            match self.condition(condition) {
                Some(part) => parts.push(part),
                None if self.grants => return None,
                None => {}
            }
        }
        Some(parts)
    }

    fn condition(self, Condition { attribute, is_negated }: &Condition) -> Option<Part> {
        let request = |rules: Vec<Rule>| {
            let any = one_request(rules.into_iter().map(permission).collect());
            Part::Request(if *is_negated { permission(Rule::NotRule(Box::new(any))) } else { any })
        };
        let client = |matching| Part::Client(if *is_negated { not(matching) } else { matching });
        let token = |claims: Vec<Identifier>| client(one_client(claims.into_iter().map(principal).collect()));
        let header = |name: &str, matchers: Vec<HeaderMatchSpecifier>| {
            let rules = matchers.into_iter().map(|matcher| Rule::Header(header(name, matcher)));
            (self.protocol == Protocol::Http).then(|| request(rules.collect()))
        };
        let grants = self.grants != *is_negated;
        Some(match attribute {
            Attribute::Identity(ids) => {
                let named = one_client(ids.iter().map(|id| identity(id, self.own, grants)).collect());
                // The local gateway connects for pods without an identity.
                client(all_clients(vec![named, not(gateway(self.own.as_str()))]))
            }
            Attribute::Address(all) => client(self.source(all, false, grants)),
            Attribute::ForwardedAddress(all) => client(self.source(all, true, grants)),
            Attribute::Destination(all) => request(all.iter().map(range).map(Rule::DestinationIp).collect()),
            Attribute::Port(ports) => {
                request(ports.iter().map(|port| Rule::DestinationPort(port.get().into())).collect())
            }
            Attribute::ServerName(names) => {
                request(names.iter().map(|name| Rule::RequestedServerName(glob(name))).collect())
            }
            Attribute::Host(hosts) => {
                let host = |host: &Glob| {
                    let pattern = format!("(?i){}(:[0-9]+)?", glob_regex(host, "."));
                    HeaderMatchSpecifier::StringMatch(regex(pattern))
                };
                header(":authority", hosts.iter().map(host).collect())?
            }
            Attribute::Method(methods) => {
                // Some servers read `post` as `POST`.
                let method = |name| {
                    HeaderMatchSpecifier::StringMatch(StringMatcher { ignore_case: !grants, ..glob(name) })
                };
                header(":method", methods.iter().map(method).collect())?
            }
            Attribute::Header(name, values) => header(name, values.iter().map(value).collect())?,
            Attribute::Path(_) | Attribute::TokenSubject(_) | Attribute::Claim(..)
                if self.protocol == Protocol::Tcp =>
            {
                return None;
            }
            Attribute::TokenSubject(subjects) => token(subjects.iter().flat_map(tokens::subject).collect()),
            Attribute::Claim(names, values) => {
                token(values.iter().map(|value| tokens::claim(names, value)).collect())
            }
            Attribute::Path(paths) => {
                request(paths.iter().map(|path| url_path(text(&path_condition(path, grants)))).collect())
            }
        })
    }

    /// Clients with an address in the ranges. An east-west gateway hides the address, which can then be in any range.
    fn source(self, ranges: &[IpRange], is_forwarded: bool, grants: bool) -> rbac::Principal {
        let identifier = if is_forwarded { Identifier::RemoteIp } else { Identifier::DirectRemoteIp };
        let in_range = one_client(ranges.iter().map(range).map(identifier).map(principal).collect());
        if !self.is_sidecar {
            return in_range;
        }
        let mut hidden = behind_gateway(self.own);
        if is_forwarded && self.protocol == Protocol::Http {
            let named = header("x-forwarded-for", HeaderMatchSpecifier::PresentMatch(true));
            hidden = all_clients(vec![hidden, not(principal(Identifier::Header(named)))]);
        }
        if grants { all_clients(vec![in_range, not(hidden)]) } else { one_client(vec![in_range, hidden]) }
    }
}

/// Requests with an ambiguous path.
pub(super) fn ambiguous_path() -> rbac::Policy {
    policy(url_path(regex(AMBIGUOUS_PATH.to_owned())), all_clients(Vec::new()))
}

/// `CONNECT` requests. If the server answers 200, Envoy does not read the requests that follow.
pub(super) fn tunnel() -> rbac::Policy {
    let method = header(":method", HeaderMatchSpecifier::StringMatch(exact("CONNECT".to_owned())));
    policy(Rule::Header(method), all_clients(Vec::new()))
}

/// All requests and connections.
pub(super) fn everything() -> rbac::Policy {
    policy(Rule::Any(true), all_clients(Vec::new()))
}

fn header(name: &str, matcher: HeaderMatchSpecifier) -> HeaderMatcher {
    HeaderMatcher { name: name.to_owned(), header_match_specifier: Some(matcher), ..HeaderMatcher::default() }
}

fn split(parts: Vec<Part>) -> (Vec<rbac::Principal>, Vec<rbac::Permission>) {
    let (mut clients, mut requests) = (Vec::new(), Vec::new());
    for part in parts {
        match part {
            Part::Client(client) => clients.push(client),
            Part::Request(request) => requests.push(request),
        }
    }
    (clients, requests)
}

fn range(IpRange { address, length }: &IpRange) -> CidrRange {
    CidrRange { address_prefix: address.to_string(), prefix_len: Some((*length).into()) }
}

fn url_path(path: StringMatcher) -> Rule {
    Rule::UrlPath(PathMatcher { rule: Some(path_matcher::Rule::Path(path)) })
}

fn value(value: &Glob) -> HeaderMatchSpecifier {
    match value {
        Glob::Any => HeaderMatchSpecifier::PresentMatch(true),
        _ => HeaderMatchSpecifier::StringMatch(glob(value)),
    }
}
