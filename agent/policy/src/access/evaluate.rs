//! Whether a rule matches a request or connection. `agent/xds/src/security/condition.rs` encodes
//! the same rules for Envoy, and tests compare both.

use std::net::IpAddr;

use federation_model::TrustDomain;

use super::{
    AddressSet, Attribute, AuthorizationRule, Call, ClientIdentity, Condition, EnforcementPoint,
    Glob, IpRange, MatchEffect, Sent, Truth, path_condition,
};
use crate::{Request, SecurityBehavior};

/// Evaluates rules for one request or connection.
pub(super) struct Evaluator<'a> {
    /// The local trust domain.
    pub(super) own: &'a TrustDomain,
    pub(super) point: EnforcementPoint,
    pub(super) behavior: SecurityBehavior,
    pub(super) call: Call<'a>,
}

impl Evaluator<'_> {
    pub(super) fn rule(&self, rule: &AuthorizationRule, effect: MatchEffect) -> Truth {
        match rule.simplify(|condition| self.condition(condition, effect)) {
            None => Truth::False,
            Some(rest) if rest == AuthorizationRule::default() => Truth::True,
            Some(_) => Truth::Unknown,
        }
    }

    fn condition(&self, condition: &Condition, effect: MatchEffect) -> Truth {
        let effect = effect.of_values(condition.is_negated);
        let value = match self.has_value(&condition.attribute, effect) {
            Truth::False => self.is_named_pod(&condition.pod_addresses),
            value => value,
        };
        value.negate_if(condition.is_negated)
    }

    /// The local east-west gateway also connects for pods without an identity.
    fn is_named_pod(&self, addresses: &AddressSet) -> Truth {
        let client = self.call.client;
        let has_identity =
            client.is_some_and(|it| !it.is_gateway() || it.trust_domain() != self.own);
        if has_identity || addresses.is_empty() {
            return Truth::False;
        }

        Truth::of_known(self.call.connection.source, |source| {
            addresses.contains(source.to_canonical())
        })
    }

    /// Whether the attribute has one of the listed values.
    fn has_value(&self, attribute: &Attribute, effect: MatchEffect) -> Truth {
        let connection = self.call.connection;
        let request = self.request();

        match attribute {
            Attribute::Identity(listed) => self.has_identity(listed, effect).into(),
            Attribute::Address(ranges) => self.has_address(ranges, effect),
            Attribute::ForwardedAddress(ranges) => self.has_forwarded_address(ranges, effect),
            Attribute::Destination(ranges) => is_in(ranges, connection.destination),
            Attribute::Port(ports) => ports.contains(&self.call.port).into(),
            Attribute::ServerName(names) => {
                Truth::of_known(connection.server_name, |name| matches_any(names, name))
            }
            Attribute::Host(hosts) => {
                Truth::of_known(request, |it| self.has_host(it, hosts, effect))
            }
            Attribute::Method(methods) => {
                Truth::of_known(request, |it| has_method(it, methods, effect))
            }
            Attribute::Path(paths) => Truth::of_known(request, |request| {
                let mut conditions = paths.iter().map(|path| path_condition(path, effect));
                conditions.any(|it| it.matches(&request.path))
            }),
            Attribute::Header(name, values) => Truth::of_known(request, |request| {
                let value = request.headers.get(name);
                value.is_some_and(|value| matches_any(values, value))
            }),
            // Only Envoy verifies tokens.
            Attribute::TokenSubject(_) | Attribute::Claim(..) => Truth::Unknown,
        }
    }

    fn request(&self) -> Option<&Request> {
        match self.call.sent {
            Sent::Request(request) => Some(request),
            Sent::Any | Sent::Tcp => None,
        }
    }

    /// A client without mTLS has no identity, so no value includes it.
    fn has_identity(&self, listed: &[ClientIdentity], effect: MatchEffect) -> bool {
        let Some(client) = self.call.client else {
            return false;
        };
        listed
            .iter()
            .any(|it| it.includes(client, self.own, effect))
    }

    /// An east-west gateway hides the address of its client, which can then be in any range.
    fn has_address(&self, ranges: &[IpRange], effect: MatchEffect) -> Truth {
        let client = self.call.client;
        let is_behind_gateway =
            client.is_some_and(|it| it.is_gateway() || it.trust_domain() != self.own);
        if self.point == EnforcementPoint::Workload && is_behind_gateway {
            return Truth::fail_closed(effect);
        }

        is_in(ranges, self.call.connection.source)
    }

    /// At a workload, the last entry of `X-Forwarded-For` counts: an ingress gateway appends it.
    /// Without that header, the address of the connection counts.
    fn has_forwarded_address(&self, ranges: &[IpRange], effect: MatchEffect) -> Truth {
        if self.point == EnforcementPoint::IngressGateway {
            return self.has_address(ranges, effect);
        }

        let header = match self.call.sent {
            Sent::Request(request) => request.headers.get("x-forwarded-for"),
            Sent::Any => return Truth::Unknown,
            Sent::Tcp => None,
        };
        let Some(header) = header else {
            return self.has_address(ranges, effect);
        };

        let last = header
            .rsplit_once(',')
            .map_or(header.as_str(), |(_, it)| it);
        is_in(ranges, last.trim().parse().ok())
    }

    /// Routes ignore the port in a host. A client could otherwise add one to avoid a rule that
    /// denies. Istio compares the port, and its semantics keep that where a match grants access.
    fn has_host(&self, request: &Request, hosts: &[Glob], effect: MatchEffect) -> bool {
        let host = request.authority.to_ascii_lowercase();
        let compares_port = effect.grants() && self.behavior.allow_compares_host_port;
        let name = if compares_port {
            &host
        } else {
            without_port(&host)
        };

        let mut hosts = hosts.iter().map(Glob::to_lowercase);
        hosts.any(|glob| glob.matches(&host) || glob.matches(name))
    }
}

/// Some servers read `post` as `POST`, so a value that restricts ignores the case.
fn has_method(request: &Request, methods: &[Glob], effect: MatchEffect) -> bool {
    if effect.grants() {
        return matches_any(methods, &request.method);
    }

    let method = request.method.to_ascii_lowercase();
    methods.iter().any(|it| it.to_lowercase().matches(&method))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

fn matches_any(globs: &[Glob], text: &str) -> bool {
    globs.iter().any(|glob| glob.matches(text))
}

/// An IPv4 address in IPv6 form counts as IPv4, as on a dual-stack socket.
fn is_in(ranges: &[IpRange], address: Option<IpAddr>) -> Truth {
    Truth::of_known(address, |address| {
        ranges
            .iter()
            .any(|it| it.0.contains(&address.to_canonical()))
    })
}
