//! The configurations of the filters for one set of policies.

use std::collections::BTreeMap;

use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::extensions::filters::http::ext_authz::v3::ExtAuthz;
use agent_envoy_api::envoy::extensions::filters::http::jwt_authn::v3::JwtAuthentication;
use agent_envoy_api::envoy::extensions::filters::http::local_ratelimit::v3::LocalRateLimit;
use agent_envoy_api::envoy::extensions::filters::http::ratelimit::v3::RateLimit;
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as TcpFilter;
use agent_policy::{AuthorizationPolicy, PolicyAction, SecurityPolicies};
use federation_model::TrustDomain;
use rbac::rbac::Action;

use super::condition::{Protocol, Translator, ambiguous_path, everything, tunnel};
use super::{Applying, Named, ask, limits, tokens};

/// What the statistics of a dry run begin with.
const DRY_RUN: &str = "dry_run_";

/// The configurations, in the order of the filters.
#[derive(Default)]
pub(super) struct Filters {
    pub(super) tokens: JwtAuthentication,
    /// Marks requests that must be logged, and those that `ask` must decide about.
    pub(super) log: Rules,
    pub(super) ask: Option<ExtAuthz>,
    pub(super) deny: Rules,
    pub(super) allow: Rules,
    /// What the policies of other clusters allow.
    pub(super) shared: Rules,
    /// Limits of the pod.
    pub(super) limits: LocalRateLimit,
    /// Limits for several pods.
    pub(super) common_limits: Option<RateLimit>,
    pub(super) strict_limits: Option<RateLimit>,
}

/// The same rules for HTTP and for other connections.
pub(super) struct Rules {
    pub(super) http: HttpFilter,
    pub(super) tcp: TcpFilter,
}

impl Default for Rules {
    fn default() -> Self {
        Self::new([None, None], [None, None], DRY_RUN)
    }
}

impl Rules {
    fn new(http: [Option<rbac::Rbac>; 2], tcp: [Option<rbac::Rbac>; 2], shadow: &str) -> Self {
        let shadow_rules_stat_prefix = shadow.to_owned();
        let [rules, shadow_rules] = http;
        let http =
            HttpFilter { rules, shadow_rules, shadow_rules_stat_prefix: shadow_rules_stat_prefix.clone() };
        let [rules, shadow_rules] = tcp;
        let stat_prefix = "inbound.".to_owned();
        let tcp =
            TcpFilter { rules, shadow_rules, shadow_rules_stat_prefix, stat_prefix, ..TcpFilter::default() };
        Self { http, tcp }
    }
}

impl Filters {
    /// Refuses everything.
    pub(super) fn refusing() -> Self {
        let deny = || {
            let policies = [("unknown workload".to_owned(), everything())].into();
            [Some(rbac::Rbac { action: Action::Deny.into(), policies }), None]
        };
        Self {
            deny: Rules::new(deny(), deny(), DRY_RUN),
            limits: limits::filter(&Applying::default()),
            ..Self::default()
        }
    }

    /// `clusters` are those of the authorizers, and `own` is the trust domain of the cluster.
    pub(super) fn new(
        applying: &Applying<'_>,
        policies: &SecurityPolicies,
        clusters: &BTreeMap<String, String>,
        own: &TrustDomain,
    ) -> Self {
        let all = [applying.rules.as_slice(), &applying.shared].concat();
        let build_of = |policies: &[Named<'_, AuthorizationPolicy>],
                        action,
                        protocol,
                        is_relevant: &dyn Fn(&AuthorizationPolicy) -> bool| {
            let relevant: Vec<_> =
                policies.iter().filter(|(.., policy)| is_relevant(policy)).copied().collect();
            let translator = Translator {
                own,
                grants: action == Action::Allow,
                protocol,
                is_sidecar: !applying.is_gateway,
            };
            (!relevant.is_empty()).then(|| rbac(&relevant, action, translator))
        };
        let build = |action, protocol, is_relevant: &dyn Fn(&AuthorizationPolicy) -> bool| {
            build_of(&all, action, protocol, is_relevant)
        };
        let enforced = |effect: PolicyAction| {
            move |policy: &AuthorizationPolicy| policy.action == effect && !policy.is_dry_run
        };
        let dry_run = |effect: PolicyAction| {
            move |policy: &AuthorizationPolicy| policy.action == effect && policy.is_dry_run
        };
        // Envoy asks one service.
        let authorizer = applying.rules.iter().find_map(|(.., policy)| match &policy.action {
            PolicyAction::Custom(name) if !policy.is_dry_run => Some((name, policies.authorizers.get(name)?)),
            _ => None,
        });
        let is_asked = |policy: &AuthorizationPolicy| match &policy.action {
            PolicyAction::Custom(name) => {
                !policy.is_dry_run && authorizer.is_some_and(|(asked, _)| asked == name)
            }
            _ => false,
        };
        // No authorizer could allow such a request.
        let is_undecided = |policy: &AuthorizationPolicy| {
            matches!(policy.action, PolicyAction::Custom(_)) && !policy.is_dry_run && !is_asked(policy)
        };
        let is_refused =
            |policy: &AuthorizationPolicy| enforced(PolicyAction::Deny)(policy) || is_undecided(policy);
        let is_refused_on_tcp = |policy: &AuthorizationPolicy| is_refused(policy) || is_asked(policy);

        let (http, tcp) = (Protocol::Http, Protocol::Tcp);
        let log = |protocol| build(Action::Log, protocol, &enforced(PolicyAction::Audit));
        let refused = deny_evasions(build(Action::Deny, http, &is_refused), applying);
        let deny = |protocol| build(Action::Deny, protocol, &dry_run(PolicyAction::Deny));
        let allow = |policies: &[Named<'_, AuthorizationPolicy>]| {
            let of = |protocol| {
                let shadow = build_of(policies, Action::Allow, protocol, &dry_run(PolicyAction::Allow));
                [build_of(policies, Action::Allow, protocol, &enforced(PolicyAction::Allow)), shadow]
            };
            Rules::new(of(http), of(tcp), DRY_RUN)
        };
        Self {
            tokens: tokens::filter(&applying.tokens, &policies.token_keys),
            log: Rules::new([log(http), build(Action::Deny, http, &is_asked)], [log(tcp), None], ask::MARK),
            // Without a cluster, no answer is possible.
            ask: authorizer.map(|(name, authorizer)| {
                ask::filter(authorizer, clusters.get(name).map_or("unknown authorizer", String::as_str))
            }),
            deny: Rules::new(
                [refused, deny(http)],
                [build(Action::Deny, tcp, &is_refused_on_tcp), deny(tcp)],
                DRY_RUN,
            ),
            allow: allow(&applying.rules),
            shared: allow(&applying.shared),
            limits: limits::filter(applying),
            common_limits: limits::common_filter(applying, false),
            strict_limits: limits::common_filter(applying, true),
        }
    }
}

/// Each rule, with a name in the format of Istio, which Envoy logs.
fn rbac(
    policies: &[Named<'_, AuthorizationPolicy>],
    action: Action,
    translator: Translator<'_>,
) -> rbac::Rbac {
    let policies = policies.iter().flat_map(|(namespace, name, policy)| {
        let rules = policy.rules.iter().enumerate();
        rules.filter_map(move |(index, rule)| {
            let id = format!("ns[{namespace}]-policy[{name}]-rule[{index}]");
            Some((id, translator.rule(rule)?))
        })
    });
    rbac::Rbac { action: action.into(), policies: policies.collect() }
}

/// Also denies requests that could get around the policies.
fn deny_evasions(rules: Option<rbac::Rbac>, applying: &Applying<'_>) -> Option<rbac::Rbac> {
    let policies = applying.rules.iter().chain(&applying.shared).map(|(.., policy)| *policy);
    let mut enforced = policies.filter(|policy| !policy.is_dry_run && policy.action != PolicyAction::Audit);
    if !enforced.clone().any(AuthorizationPolicy::is_about_requests)
        && applying.tokens.is_empty()
        && applying.limits.is_empty()
    {
        return rules;
    }
    let mut rules =
        rules.unwrap_or_else(|| rbac::Rbac { action: Action::Deny.into(), ..rbac::Rbac::default() });
    rules.policies.insert("tunnel".to_owned(), tunnel());
    if enforced.any(AuthorizationPolicy::has_paths) {
        rules.policies.insert("ambiguous path".to_owned(), ambiguous_path());
    }
    Some(rules)
}
