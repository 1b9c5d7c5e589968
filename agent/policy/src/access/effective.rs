//! Selects the policies of a workload, and lowers them to the rules that a proxy evaluates in
//! order.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::policy_set::{Named, find};
use super::{
    AuthorizationPolicy, AuthorizationRule, Authorizer, HttpSettings, PolicyAction, PolicySet,
    PolicyTarget, RateLimitPolicy, RequestAuthentication, SecurityPolicies, SelectedPolicies,
    Truth,
};
use crate::SecurityBehavior;

/// What a proxy enforces for one class of workloads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EffectivePolicies {
    /// Whether the proxy is an ingress gateway.
    pub is_ingress: bool,
    /// What the proxy does with a request before the rules.
    pub settings: HttpSettings,
    /// The rules for HTTP requests.
    pub http: Arc<Authorization>,
    /// The rules for other connections. They have no conditions on requests.
    pub tcp: Arc<Authorization>,
    /// Whether `CONNECT` is denied, because the proxy could not read the requests in the tunnel.
    pub denies_tunnels: bool,
    /// Whether paths with dot segments are denied, because rules depend on paths.
    pub denies_ambiguous_paths: bool,
    /// The provider for [`Authorization::custom`], with its name.
    pub authorizer: Option<(String, Authorizer)>,
    /// By `namespace/name`.
    pub authentications: Vec<(String, RequestAuthentication)>,
    /// The last JWKS of each URL.
    pub jwks: Arc<BTreeMap<String, Arc<str>>>,
    /// By `namespace/name`.
    pub rate_limits: Vec<(String, RateLimitPolicy)>,
}

/// The stages of authorization for one protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorization {
    /// A match is logged.
    pub audit: RuleSet,
    /// The external authorizer decides about a match.
    pub custom: RuleSet,
    /// A match is denied.
    pub deny: RuleSet,
    /// The rules of local policies, and of those that other clusters share. Each set that exists
    /// must have a match.
    pub allow: [RuleSet; 2],
}

/// The rules of one stage. `None`: there is no such policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleSet {
    /// Those that are enforced.
    pub enforced: Option<Vec<NamedRule>>,
    /// Those whose matches are only counted.
    pub dry_run: Option<Vec<NamedRule>>,
}

/// A rule with its origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedRule {
    /// For Envoy's logs, in Istio's format.
    pub id: String,
    /// For diagnostics.
    pub description: String,
    /// The conditions.
    pub rule: AuthorizationRule,
}

impl NamedRule {
    /// The `namespace/name` of its policy. `None` for a rule that the agent adds.
    pub fn policy(&self) -> Option<String> {
        let (namespace, rest) = self.id.strip_prefix("ns[")?.split_once("]-policy[")?;
        Some(format!("{namespace}/{}", rest.split_once("]-rule[")?.0))
    }
}

impl EffectivePolicies {
    /// The first RequestAuthentication or RateLimitPolicy, as `Kind namespace/name`. A client could
    /// avoid it with a connection that the proxy does not take for HTTP.
    pub fn http_policy(&self) -> Option<String> {
        if let Some((name, _)) = self.authentications.first() {
            return Some(format!("RequestAuthentication {name}"));
        }
        let (name, _) = self.rate_limits.first()?;
        Some(format!("RateLimitPolicy {name}"))
    }

    /// Denies all clients in each stage, because Envoy can apply some stages of a response that it
    /// rejects.
    pub fn deny_all(id: &str, description: &str) -> Self {
        let stage = |rules| RuleSet {
            enforced: Some(rules),
            dry_run: None,
        };

        let all = NamedRule {
            id: id.to_owned(),
            description: description.to_owned(),
            rule: AuthorizationRule::default(),
        };

        let rules = Arc::new(Authorization {
            deny: stage(vec![all]),
            allow: [Vec::new(), Vec::new()].map(stage),
            ..Authorization::default()
        });

        Self {
            http: Arc::clone(&rules),
            tcp: rules,
            ..Self::default()
        }
    }
}

impl SecurityPolicies {
    /// The policies of a workload. They deny everything if its labels are unknown and a selector
    /// needs them.
    pub fn effective(
        &self,
        namespace: &Namespace,
        workload: PolicyTarget<'_>,
    ) -> EffectivePolicies {
        self.lower(&self.policy_set(namespace, workload))
    }

    /// The rules of a set that [`Self::policy_set`] has selected from these policies.
    pub fn lower(&self, set: &PolicySet) -> EffectivePolicies {
        match set {
            PolicySet::Selected(selected) => self.lower_selected(selected),
            PolicySet::UnknownLabels => EffectivePolicies::deny_all(
                "unknown workload",
                "the labels of the workload are not known",
            ),
            PolicySet::OverQuota => EffectivePolicies::deny_all(
                "policies over quota",
                "the policies of the workload exceed the quota of its namespace",
            ),
        }
    }

    fn lower_selected(&self, selected: &SelectedPolicies) -> EffectivePolicies {
        let local = find(&self.rules, &selected.rules);
        let shared = find(&self.shared, &selected.shared);
        let authentications = owned(find(&self.tokens, &selected.tokens));
        let rate_limits = owned(find(&self.limits, &selected.limits));

        let enforced = || {
            local
                .iter()
                .chain(&shared)
                .map(|(.., policy)| *policy)
                .filter(|policy| policy.can_deny())
        };

        // Envoy has one external authorizer.
        let authorizer = enforced().find_map(|policy| {
            let PolicyAction::Custom(name) = &policy.action else {
                return None;
            };
            Some((name.clone(), self.authorizers.get(name)?.clone()))
        });

        let provider = authorizer.as_ref().map(|(name, _)| name);
        let behavior = self.http.behavior;

        let lower = |protocol, provider: Option<&String>| {
            selected.attachment.lower([&local, &shared], |all| {
                Authorization::new(all, protocol, provider, behavior)
            })
        };

        EffectivePolicies {
            is_ingress: selected.is_ingress,
            settings: self.http,
            http: Arc::new(lower(Protocol::Http, provider)),
            tcp: Arc::new(lower(Protocol::Tcp, None)),
            denies_tunnels: enforced().any(AuthorizationPolicy::is_about_requests)
                || !authentications.is_empty()
                || !rate_limits.is_empty(),
            denies_ambiguous_paths: enforced().any(AuthorizationPolicy::has_paths),
            authorizer,
            authentications,
            jwks: Arc::clone(&self.jwks),
            rate_limits,
        }
    }
}

fn owned<T: Clone>(policies: Vec<Named<'_, T>>) -> Vec<(String, T)> {
    policies
        .into_iter()
        .map(|(namespace, name, policy)| (format!("{namespace}/{name}"), policy.clone()))
        .collect()
}

impl Authorization {
    fn new(
        policies: [&[Named<'_, AuthorizationPolicy>]; 2],
        protocol: Protocol,
        authorizer: Option<&String>,
        behavior: SecurityBehavior,
    ) -> Self {
        let mut stages = Self::default();
        for (policies, allow) in policies.into_iter().zip(&mut stages.allow) {
            for (namespace, name, policy) in policies {
                let (stage, remark) = match &policy.action {
                    PolicyAction::Allow => (&mut *allow, String::new()),
                    PolicyAction::Deny => (&mut stages.deny, String::new()),
                    _ if policy.is_dry_run => continue,
                    PolicyAction::Audit => (&mut stages.audit, String::new()),
                    PolicyAction::Custom(provider) if Some(provider) == authorizer => {
                        (&mut stages.custom, format!(": {provider} decides"))
                    }
                    // The proxy cannot ask this provider, so it denies what the provider could.
                    PolicyAction::Custom(provider) => {
                        (&mut stages.deny, format!(": {provider} cannot decide"))
                    }
                };

                let rules = policy.rules.iter().enumerate().filter_map(|(index, rule)| {
                    Some(NamedRule {
                        rule: for_proxy(rule, &policy.action, protocol, behavior)?,
                        id: format!("ns[{namespace}]-policy[{name}]-rule[{index}]"),
                        description: format!(
                            "AuthorizationPolicy {namespace}/{name}, rule {}{remark}",
                            index + 1
                        ),
                    })
                });

                let set = if policy.is_dry_run {
                    &mut stage.dry_run
                } else {
                    &mut stage.enforced
                };
                set.get_or_insert_default().extend(rules);
            }
        }

        stages
    }
}

/// What a proxy reads of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http,
    Tcp,
}

/// The rule without the conditions that the proxy cannot evaluate in the stage for `action`. Such a
/// condition never lets a client in. `None` if the rule then matches nothing.
fn for_proxy(
    rule: &AuthorizationRule,
    action: &PolicyAction,
    protocol: Protocol,
    behavior: SecurityBehavior,
) -> Option<AuthorizationRule> {
    let lacks_requests = protocol == Protocol::Tcp;
    let lacks_tokens =
        behavior.authorizer_precedes_tokens && matches!(action, PolicyAction::Custom(_));

    let mut has_unreadable = false;
    let simplified = rule.simplify(|condition| {
        let attribute = &condition.attribute;
        if (lacks_requests && attribute.is_about_requests())
            || (lacks_tokens && attribute.is_about_tokens())
        {
            has_unreadable = true;
            Truth::fail_closed(action.effect())
        } else {
            Truth::Unknown
        }
    })?;

    // Istio leaves out the whole `ALLOW` rule, and not only the entry with such a condition.
    if has_unreadable && action.effect().grants() && behavior.drops_unknown_allow_rules {
        return None;
    }
    Some(simplified)
}
