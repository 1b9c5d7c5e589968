//! What policies decide about a request or connection, without an Envoy.

use std::net::IpAddr;
use std::num::NonZeroU16;

use federation_model::{SpiffeId, TrustDomain};

use super::evaluate::Evaluator;
use super::{
    AMBIGUOUS_PATH, Attribute, Authorization, AuthorizationPolicy, AuthorizationRule, Condition,
    EffectivePolicies, MatchEffect, PolicyAction, RuleSet, Truth,
};
use crate::{Pattern, Request, SecurityBehavior, Text};

/// A request or connection, as far as policies look at it.
#[derive(Debug, Clone, Copy)]
pub struct Call<'a> {
    /// The SPIFFE id of the client. `None`: it does not use mTLS.
    pub client: Option<&'a SpiffeId>,
    /// The port of the workload.
    pub port: NonZeroU16,
    /// What the client sends.
    pub sent: Sent<'a>,
    /// What else is known.
    pub connection: Connection<'a>,
}

/// Attributes of a connection. `None`: not known.
#[derive(Debug, Clone, Copy, Default)]
pub struct Connection<'a> {
    /// The address of the client.
    pub source: Option<IpAddr>,
    /// The address of the workload.
    pub destination: Option<IpAddr>,
    /// The SNI; empty without one.
    pub server_name: Option<&'a str>,
    /// The serial number of the client's certificate, in hex.
    pub serial: Option<&'a str>,
}

/// What a client sends.
#[derive(Debug, Clone, Copy)]
pub enum Sent<'a> {
    /// This HTTP request.
    Request(&'a Request),
    /// Any HTTP request.
    Any,
    /// Something else than HTTP.
    Tcp,
}

/// Where a proxy enforces policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnforcementPoint {
    /// Before a pod or a machine. Clients of other clusters arrive through an east-west gateway.
    Workload,
    /// Its clients use no east-west gateway.
    IngressGateway,
}

/// Whether a request or connection is allowed, the strictest answer first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// It is denied.
    Denied,
    /// It depends on what is not known: the rest of the request, a token, an address, or an
    /// external authorizer.
    Depends,
    /// It is allowed.
    Allowed,
}

/// What policies decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether the request or connection is allowed.
    pub verdict: Verdict,
    /// The reason, with the rule if there is one.
    pub reason: String,
}

impl EffectivePolicies {
    /// Evaluates the stages as a proxy does. `own` is the local trust domain.
    pub fn decide(&self, own: &TrustDomain, call: Call<'_>) -> Decision {
        let normalized = match (call.sent, self.settings.paths) {
            (Sent::Request(request), Some(level)) => Some(Request {
                path: level.apply(&request.path),
                ..request.clone()
            }),
            _ => None,
        };

        let call = Call {
            sent: normalized.as_ref().map_or(call.sent, Sent::Request),
            ..call
        };

        let stages = match call.sent {
            Sent::Request(request)
                if self.denies_ambiguous_paths && is_ambiguous(&request.path) =>
            {
                return decision(
                    Verdict::Denied,
                    "the path has a dot segment or a zero byte, and rules depend on paths",
                );
            }
            Sent::Request(request) if self.denies_tunnels && request.method == "CONNECT" => {
                return decision(
                    Verdict::Denied,
                    "policies could not read the requests in a tunnel",
                );
            }
            Sent::Request(_) | Sent::Any => &self.http,
            Sent::Tcp => &self.tcp,
        };

        stages.decide_with(&Evaluator {
            own,
            point: self.enforcement_point(),
            behavior: self.settings.behavior,
            call,
        })
    }

    pub fn enforcement_point(&self) -> EnforcementPoint {
        if self.is_ingress {
            EnforcementPoint::IngressGateway
        } else {
            EnforcementPoint::Workload
        }
    }
}

fn decision(verdict: Verdict, reason: &str) -> Decision {
    Decision {
        verdict,
        reason: reason.to_owned(),
    }
}

impl Authorization {
    /// Whether a decision can depend on the address of the client.
    pub fn reads_addresses(&self) -> bool {
        let rules = [&self.custom, &self.deny]
            .into_iter()
            .chain(&self.allow)
            .flat_map(|set| set.enforced.iter().flatten());

        let mut conditions =
            rules.flat_map(|named| named.rule.from.iter().flatten().chain(&named.rule.when));
        conditions.any(|condition| {
            matches!(
                condition.attribute,
                Attribute::Address(_) | Attribute::ForwardedAddress(_)
            )
        })
    }

    /// Evaluates the stages for a connection to a workload. The semantics of the cluster matter
    /// only for HTTP requests.
    pub fn decide(&self, own: &TrustDomain, call: Call<'_>) -> Decision {
        self.decide_with(&Evaluator {
            own,
            point: EnforcementPoint::Workload,
            behavior: SecurityBehavior::default(),
            call,
        })
    }

    /// Each stage can only restrict the result of the others, so the strictest answer counts.
    fn decide_with(&self, evaluator: &Evaluator<'_>) -> Decision {
        let mut stages = Vec::new();
        stages.extend(best_match(&self.deny, MatchEffect::Restricts, evaluator));

        // The answer of the external authorizer is not known here.
        if let Some(found) = best_match(&self.custom, MatchEffect::Restricts, evaluator) {
            stages.push(decision(Verdict::Depends, &found.reason));
        }

        // Without `ALLOW` policies, a stage allows all clients. With them, one rule must match.
        for rules in self.allow.iter().filter(|rules| rules.enforced.is_some()) {
            let found = best_match(rules, MatchEffect::Grants, evaluator);
            stages.push(found.unwrap_or_else(|| decision(Verdict::Denied, "no policy allows it")));
        }

        let strictest = stages.into_iter().min_by_key(|stage| stage.verdict);
        strictest.unwrap_or_else(|| decision(Verdict::Allowed, "no policy denies it"))
    }
}

/// The decision of the first rule that certainly matches, or else of the first that can match.
fn best_match(rules: &RuleSet, effect: MatchEffect, evaluator: &Evaluator<'_>) -> Option<Decision> {
    let verdict = match effect {
        MatchEffect::Grants => Verdict::Allowed,
        MatchEffect::Restricts => Verdict::Denied,
    };

    let mut possible = None;
    for named in rules.enforced.iter().flatten() {
        match evaluator.rule(&named.rule, effect) {
            Truth::True => return Some(decision(verdict, &named.description)),
            Truth::Unknown => possible = possible.or(Some(named)),
            Truth::False => {}
        }
    }

    possible.map(|named| decision(Verdict::Depends, &named.description))
}

impl Attribute {
    /// Whether only HTTP has it.
    pub fn is_about_requests(&self) -> bool {
        self.is_about_tokens()
            || matches!(
                self,
                Self::Host(_) | Self::Method(_) | Self::Path(_) | Self::Header(..)
            )
    }

    /// Whether it comes from a JWT.
    pub fn is_about_tokens(&self) -> bool {
        matches!(self, Self::TokenSubject(_) | Self::Claim(..))
    }
}

impl AuthorizationRule {
    /// The conditions of all its parts.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.from.iter().chain(&self.to).flatten().chain(&self.when)
    }
}

impl AuthorizationPolicy {
    /// Whether it is neither an audit nor a dry run.
    pub fn can_deny(&self) -> bool {
        !self.is_dry_run && self.action != PolicyAction::Audit
    }

    /// Whether a rule depends on paths.
    pub fn has_paths(&self) -> bool {
        self.conditions()
            .any(|condition| matches!(condition.attribute, Attribute::Path(_)))
    }

    /// Whether its effect depends on HTTP requests.
    pub fn is_about_requests(&self) -> bool {
        matches!(self.action, PolicyAction::Custom(_))
            || self
                .conditions()
                .any(|condition| condition.attribute.is_about_requests())
    }

    fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.rules.iter().flat_map(AuthorizationRule::conditions)
    }
}

fn is_ambiguous(path: &str) -> bool {
    Text::Regex(Pattern::trusted(AMBIGUOUS_PATH.to_owned())).matches(path)
}

#[cfg(test)]
mod tests;
