//! What policies decide about a call, without an Envoy.

use std::net::IpAddr;
use std::num::NonZeroU16;

use federation_model::{Namespace, SpiffeId, TrustDomain};

use super::evaluate::Evaluator;
use super::{
    AMBIGUOUS_PATH, Attribute, AuthorizationPolicy, Condition, PolicyAction, PolicyTarget, SecurityPolicies,
};
use crate::{Pattern, Request, Text};

/// A call, as far as policies look at it.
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

impl Call<'_> {
    /// Whether the client sends plaintext, directly or to an east-west gateway of the trust domain `own`.
    pub fn is_plaintext(&self, own: &TrustDomain) -> bool {
        self.client.is_none_or(|client| client.is_gateway() && client.trust_domain() == own)
    }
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

/// Whether a call is allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It is.
    Allowed,
    /// It is not.
    Denied,
    /// It depends on what is not known: the rest of the request, a token, an address, or another service.
    Depends,
}

/// What policies decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether the call is allowed.
    pub verdict: Verdict,
    /// The reason, with the rule if there is one.
    pub reason: String,
}

impl SecurityPolicies {
    /// Decides about a call to a workload. `own` is the trust domain of the cluster.
    pub fn decide(
        &self,
        namespace: &Namespace,
        workload: PolicyTarget<'_>,
        own: &TrustDomain,
        call: Call<'_>,
    ) -> Decision {
        let is_sidecar = matches!(workload, PolicyTarget::Pod(_));
        let evaluator = |grants| Evaluator { own, grants, is_sidecar, call };
        // An authorizer decides only about requests.
        let can_ask = |name: &str| self.authorizers.contains_key(name) && !matches!(call.sent, Sent::Tcp);
        let decisions = [&self.rules, &self.shared].map(|policies| {
            let Some(policies) = self.of(policies, namespace, workload) else {
                let reason = "the labels of the pod are not known yet".to_owned();
                return Decision { verdict: Verdict::Denied, reason };
            };
            let is_enforced = |(.., policy): &(&str, &str, &AuthorizationPolicy)| !policy.is_dry_run;
            decide(&policies.into_iter().filter(is_enforced).collect::<Vec<_>>(), call, evaluator, can_ask)
        });
        // Both must allow it.
        let [local, shared] = decisions;
        let is_stricter = shared.verdict == Verdict::Denied
            || (shared.verdict == Verdict::Depends && local.verdict == Verdict::Allowed);
        if is_stricter { shared } else { local }
    }
}

/// Decides by policies that belong together.
fn decide<'a>(
    policies: &[(&str, &str, &AuthorizationPolicy)],
    call: Call<'a>,
    evaluator: impl Fn(bool) -> Evaluator<'a>,
    can_ask: impl Fn(&str) -> bool,
) -> Decision {
    let decision = |verdict, reason: String| Decision { verdict, reason };
    if let Sent::Request(request) = call.sent
        && policies.iter().any(|(.., policy)| policy.action != PolicyAction::Audit && policy.has_paths())
        && is_ambiguous(&request.path)
    {
        let reason = "the path has a dot segment or a zero byte, and rules depend on paths".to_owned();
        return decision(Verdict::Denied, reason);
    }
    let mut undecided = None;
    let mut allowing =
        policies.iter().any(|(.., policy)| policy.action == PolicyAction::Allow).then_some(None);
    for (namespace, name, policy) in policies {
        let evaluator = evaluator(policy.action == PolicyAction::Allow);
        for (index, rule) in policy.rules.iter().enumerate() {
            let name = || format!("AuthorizationPolicy {namespace}/{name}, rule {}", index.saturating_add(1));
            match (&policy.action, evaluator.rule(rule)) {
                (PolicyAction::Audit, _) | (_, Some(false)) => {}
                (PolicyAction::Deny, Some(true)) => return decision(Verdict::Denied, name()),
                (PolicyAction::Deny, None) => drop(undecided.get_or_insert_with(name)),
                (PolicyAction::Custom(authorizer), Some(true)) if !can_ask(authorizer) => {
                    return decision(Verdict::Denied, format!("{}: {authorizer} cannot decide", name()));
                }
                (PolicyAction::Custom(authorizer), _) => {
                    undecided.get_or_insert_with(|| format!("{}: {authorizer} decides", name()));
                }
                (PolicyAction::Allow, matches) => {
                    let best = allowing.get_or_insert(None);
                    if best.as_ref().is_none_or(|(_, certain)| matches.is_some() && !certain) {
                        *best = Some((name(), matches.is_some()));
                    }
                }
            }
        }
    }
    match (undecided, allowing) {
        (_, Some(None)) => decision(Verdict::Denied, "no policy allows it".to_owned()),
        (Some(rule), _) | (None, Some(Some((rule, false)))) => decision(Verdict::Depends, rule),
        (None, Some(Some((rule, true)))) => decision(Verdict::Allowed, rule),
        (None, None) => decision(Verdict::Allowed, "no policy refuses it".to_owned()),
    }
}

impl Attribute {
    /// Whether only HTTP has it.
    pub fn is_about_requests(&self) -> bool {
        matches!(
            self,
            Self::Host(_)
                | Self::Method(_)
                | Self::Path(_)
                | Self::Header(..)
                | Self::TokenSubject(_)
                | Self::Claim(..)
        )
    }
}

impl AuthorizationPolicy {
    /// Whether a rule depends on paths.
    pub fn has_paths(&self) -> bool {
        self.conditions().any(|condition| matches!(condition.attribute, Attribute::Path(_)))
    }

    /// Whether its effect depends on HTTP requests.
    pub fn is_about_requests(&self) -> bool {
        matches!(self.action, PolicyAction::Custom(_))
            || self.conditions().any(|condition| condition.attribute.is_about_requests())
    }

    fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.rules.iter().flat_map(|rule| rule.from.iter().chain(&rule.to).flatten().chain(&rule.when))
    }
}

fn is_ambiguous(path: &str) -> bool {
    Text::Regex(Pattern::trusted(AMBIGUOUS_PATH.to_owned())).matches(path)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use federation_model::data_plane::ServicePortId;

    use super::*;
    use crate::{AuthorizationRule, Authorizer, AuthorizerProtocol, ClientIdentity, Glob, Selection};

    fn policies(all: Vec<(PolicyAction, Vec<Attribute>)>) -> SecurityPolicies {
        let policy = |(index, (action, conditions)): (usize, (PolicyAction, Vec<Attribute>))| {
            let when = conditions.into_iter().map(|attribute| Condition { attribute, is_negated: false });
            let rule = AuthorizationRule { when: when.collect(), ..AuthorizationRule::default() };
            let selection = Selection::Pods([].into());
            let policy =
                AuthorizationPolicy { selection, action, is_dry_run: false, shared: None, rules: vec![rule] };
            (format!("p{index}").into(), Arc::new(policy))
        };
        let of_shop = all.into_iter().enumerate().map(policy).collect();
        let opa = Authorizer {
            service: ServicePortId { service: "opa/opa".parse().unwrap(), port: NonZeroU16::MIN },
            protocol: AuthorizerProtocol::Grpc,
            timeout: Duration::ZERO,
            allows_on_failure: false,
        };
        let authorizers = Arc::new([("opa".to_owned(), opa)].into());
        SecurityPolicies {
            rules: [("shop".into(), of_shop)].into(),
            authorizers,
            ..SecurityPolicies::default()
        }
    }

    #[test]
    fn verdict_names_the_rule_or_depends_on_what_is_unknown() {
        let glob = |text: &str| vec![Glob::try_from(text.to_owned()).unwrap()];
        let web = || Attribute::Identity(vec![ClientIdentity::Namespace(Glob::Exact("web".to_owned()))]);
        let get = || Attribute::Method(glob("GET"));
        let claim = Attribute::Claim(vec!["a".to_owned()], glob("b"));
        let request = Request { method: "GET".to_owned(), path: "/".to_owned(), ..Request::default() };
        let post = Request { method: "POST".to_owned(), ..request.clone() };
        let ask = PolicyAction::Custom("opa".to_owned());
        for (rules, sent, expected) in [
            (vec![], Sent::Any, (Verdict::Allowed, "no policy refuses it")),
            (vec![(PolicyAction::Allow, vec![web()])], Sent::Any, (Verdict::Allowed, "p0, rule 1")),
            (vec![(PolicyAction::Allow, vec![web(), get()])], Sent::Any, (Verdict::Depends, "p0, rule 1")),
            (
                vec![(PolicyAction::Allow, vec![get()])],
                Sent::Request(&post),
                (Verdict::Denied, "no policy allows it"),
            ),
            (vec![(PolicyAction::Allow, vec![get()])], Sent::Tcp, (Verdict::Denied, "no policy allows it")),
            (vec![(PolicyAction::Deny, vec![get()])], Sent::Tcp, (Verdict::Denied, "p0, rule 1")),
            (
                vec![(PolicyAction::Deny, vec![get()])],
                Sent::Request(&request),
                (Verdict::Denied, "p0, rule 1"),
            ),
            (
                vec![(PolicyAction::Allow, vec![get()]), (PolicyAction::Allow, vec![web()])],
                Sent::Any,
                (Verdict::Allowed, "p1, rule 1"),
            ),
            (
                vec![(PolicyAction::Allow, vec![claim])],
                Sent::Request(&request),
                (Verdict::Depends, "p0, rule 1"),
            ),
            (vec![(ask, vec![web()])], Sent::Any, (Verdict::Depends, "opa decides")),
            (vec![(PolicyAction::Custom("unknown".to_owned()), vec![])], Sent::Any, (Verdict::Denied, "")),
            (vec![(PolicyAction::Audit, vec![])], Sent::Any, (Verdict::Allowed, "no policy refuses it")),
        ] {
            let (shop, own) = ("shop".parse().unwrap(), "east.lab".parse().unwrap());
            let client = "spiffe://east.lab/ns/web/sa/web".parse().unwrap();
            let call = Call {
                connection: Connection::default(),
                client: Some(&client),
                port: NonZeroU16::MIN,
                sent,
            };
            let policies = policies(rules);
            let decision = policies.decide(&shop, PolicyTarget::Pod(None), &own, call);
            assert_eq!(decision.verdict, expected.0, "{policies:?} {sent:?}");
            assert!(decision.reason.ends_with(expected.1), "{decision:?}");
        }
    }
}
