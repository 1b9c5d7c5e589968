//! Whether a rule matches a request or connection.

use std::net::IpAddr;

use federation_model::TrustDomain;

use super::{Attribute, AuthorizationRule, Call, Condition, Glob, IpRange, Sent, path_condition};
use crate::SecurityBehavior;

/// Conditions are true, false, or not known.
pub(super) struct Evaluator<'a> {
    pub(super) own: &'a TrustDomain,
    /// Whether a match gives access.
    pub(super) grants: bool,
    pub(super) is_sidecar: bool,
    pub(super) behavior: SecurityBehavior,
    pub(super) call: Call<'a>,
}

impl AuthorizationRule {
    /// The rule without the conditions whose `value` is known. `None` if it then matches nothing;
    /// an empty rule matches everything.
    pub fn simplify(&self, mut value: impl FnMut(&Condition) -> Option<bool>) -> Option<Self> {
        let mut all_of = |conditions: &Vec<Condition>| {
            let mut unknown = Vec::new();
            for condition in conditions {
                match value(condition) {
                    Some(false) => return None,
                    Some(true) => {}
                    None => unknown.push(condition.clone()),
                }
            }

            Some(unknown)
        };

        let when = all_of(&self.when)?;

        let mut any_of = |entries: &[Vec<Condition>]| {
            let possible: Vec<_> = entries.iter().filter_map(&mut all_of).collect();
            if entries.is_empty() || possible.iter().any(Vec::is_empty) {
                return Some(Vec::new());
            }
            if possible.is_empty() {
                return None;
            }

            Some(possible)
        };

        Some(Self {
            to: any_of(&self.to)?,
            from: any_of(&self.from)?,
            when,
        })
    }
}

fn is_in(ranges: &[IpRange], address: Option<IpAddr>) -> Option<bool> {
    address.map(|address| {
        ranges
            .iter()
            .any(|range| range.0.contains(&address.to_canonical()))
    })
}

impl Evaluator<'_> {
    pub(super) fn rule(&self, rule: &AuthorizationRule) -> Option<bool> {
        match rule.simplify(|condition| self.condition(condition)) {
            None => Some(false),
            Some(rest) => {
                if rest == AuthorizationRule::default() {
                    Some(true)
                } else {
                    None
                }
            }
        }
    }

    fn condition(
        &self,
        Condition {
            attribute,
            is_negated,
        }: &Condition,
    ) -> Option<bool> {
        self.attribute(attribute, self.grants != *is_negated)
            .map(|matches| matches != *is_negated)
    }

    /// An east-west gateway hides the address of its client, which can then be in any range.
    fn source(&self, ranges: &[IpRange], grants: bool) -> Option<bool> {
        if self.is_sidecar
            && self
                .call
                .client
                .is_some_and(|client| client.is_gateway() || client.trust_domain() != self.own)
        {
            return Some(!grants);
        }

        is_in(ranges, self.call.connection.source)
    }

    fn attribute(&self, attribute: &Attribute, grants: bool) -> Option<bool> {
        let request = match self.call.sent {
            Sent::Request(request) => Some(request),
            Sent::Any | Sent::Tcp => None,
        };
        let globs = |globs: &[Glob], text: &str| Some(globs.iter().any(|glob| glob.matches(text)));

        match attribute {
            Attribute::Identity(ids) => {
                Some(self.call.client.is_some_and(|client| {
                    ids.iter().any(|id| id.includes(client, self.own, grants))
                }))
            }
            Attribute::Port(ports) => Some(ports.contains(&self.call.port)),
            Attribute::Host(hosts) => {
                let host = request?.authority.to_ascii_lowercase();
                let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
                let is_literal = grants && self.behavior.allow_compares_host_port;
                let name = match host.rsplit_once(':') {
                    Some((name, port)) if !is_literal && is_port(port) => name,
                    _ => host.as_str(),
                };

                Some(
                    hosts
                        .iter()
                        .map(Glob::to_lowercase)
                        .any(|glob| glob.matches(&host) || glob.matches(name)),
                )
            }
            Attribute::Method(methods) if grants => globs(methods, &request?.method),
            Attribute::Method(methods) => {
                let method = request?.method.to_ascii_lowercase();
                Some(
                    methods
                        .iter()
                        .any(|glob| glob.to_lowercase().matches(&method)),
                )
            }
            Attribute::Path(paths) => {
                let path = &request?.path;
                Some(
                    paths
                        .iter()
                        .any(|condition| path_condition(condition, grants).matches(path)),
                )
            }
            Attribute::Header(name, values) => match request?.headers.get(name) {
                Some(value) => globs(values, value),
                None => Some(false),
            },
            Attribute::Address(ranges) => self.source(ranges, grants),
            Attribute::ForwardedAddress(ranges) => {
                let can_have_header = self.is_sidecar && !matches!(self.call.sent, Sent::Tcp);
                if can_have_header && let Some(header) = request?.headers.get("x-forwarded-for") {
                    return is_in(ranges, header.rsplit(',').next()?.trim().parse().ok());
                }
                self.source(ranges, grants)
            }
            Attribute::Destination(ranges) => is_in(ranges, self.call.connection.destination),
            Attribute::ServerName(names) => globs(names, self.call.connection.server_name?),
            Attribute::TokenSubject(_) | Attribute::Claim(..) => None,
        }
    }
}
