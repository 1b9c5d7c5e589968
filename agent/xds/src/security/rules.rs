//! The RBAC filters for the stages of authorization.

use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Policy, Rbac};
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as TcpFilter;
use agent_policy::{Authorization, EffectivePolicies, MatchEffect, NamedRule, RuleSet};
use federation_model::TrustDomain;

use super::condition::{RbacProtocol, RuleEncoder, ambiguous_path, tunnel};
use super::ext_authz;

/// The filters for HTTP and for other connections: audit, deny, allow, and allow by shared
/// policies. `own` is the local trust domain.
pub(super) fn filters(
    policies: &EffectivePolicies,
    own: &TrustDomain,
) -> ([HttpFilter; 4], [TcpFilter; 4]) {
    let mut http = stages(policies, own, &policies.http, RbacProtocol::Http);
    let [_, deny, ..] = &mut http;

    if policies.denies_tunnels {
        add_denial(deny, "tunnel", tunnel());
    }
    if policies.denies_ambiguous_paths {
        add_denial(deny, "ambiguous path", ambiguous_path());
    }

    let tcp = stages(policies, own, &policies.tcp, RbacProtocol::Tcp).map(to_tcp_filter);
    (http, tcp)
}

/// The filters for `AUDIT` and `CUSTOM`, for `DENY`, and for the local and the shared `ALLOW`.
fn stages(
    policies: &EffectivePolicies,
    own: &TrustDomain,
    authorization: &Authorization,
    protocol: RbacProtocol,
) -> [HttpFilter; 4] {
    let Authorization {
        audit,
        custom,
        deny,
        allow: [local, shared],
    } = authorization;

    let rbac = |rules: &Option<Vec<NamedRule>>, action: Action| {
        let encoder = RuleEncoder {
            own,
            effect: effect(action),
            protocol,
            point: policies.enforcement_point(),
            behavior: policies.settings.behavior,
        };

        let rules = rules
            .as_ref()?
            .iter()
            .map(|named| (named.id.clone(), encoder.rule(&named.rule)));

        Some(Rbac {
            action: action.into(),
            policies: rules.collect(),
        })
    };

    let stage = |set: &RuleSet, action| HttpFilter {
        rules: rbac(&set.enforced, action),
        shadow_rules: rbac(&set.dry_run, action),
        shadow_rules_stat_prefix: "dry_run_".to_owned(),
    };

    // Its shadow rules mark the requests for the external authorizer.
    let marks = HttpFilter {
        rules: rbac(&audit.enforced, Action::Log),
        shadow_rules: rbac(&custom.enforced, Action::Deny),
        shadow_rules_stat_prefix: ext_authz::MARK.to_owned(),
    };

    [
        marks,
        stage(deny, Action::Deny),
        stage(local, Action::Allow),
        stage(shared, Action::Allow),
    ]
}

fn effect(action: Action) -> MatchEffect {
    match action {
        Action::Allow => MatchEffect::Grants,
        Action::Deny | Action::Log => MatchEffect::Restricts,
    }
}

fn add_denial(filter: &mut HttpFilter, name: &str, rule: Policy) {
    let rules = filter.rules.get_or_insert_with(|| Rbac {
        action: Action::Deny.into(),
        ..Rbac::default()
    });
    rules.policies.insert(name.to_owned(), rule);
}

fn to_tcp_filter(filter: HttpFilter) -> TcpFilter {
    TcpFilter {
        rules: filter.rules,
        shadow_rules: filter.shadow_rules,
        shadow_rules_stat_prefix: filter.shadow_rules_stat_prefix,
        stat_prefix: "inbound.".to_owned(),
        ..TcpFilter::default()
    }
}
