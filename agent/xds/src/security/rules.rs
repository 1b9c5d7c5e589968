//! The RBAC filters for the stages of authorization.

use agent_envoy_api::envoy::config::rbac::v3::Rbac;
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as TcpFilter;
use agent_policy::{Authorization, EffectivePolicies, NamedRule, RuleSet};
use federation_model::TrustDomain;

use super::condition::{RbacProtocol, RuleEncoder, ambiguous_path, tunnel};
use super::ext_authz;

/// The filters for HTTP and for other connections: audit, deny, allow, and allow by shared
/// policies. `own` is the local trust domain.
pub(super) fn filters(
    policies: &EffectivePolicies,
    own: &TrustDomain,
) -> ([HttpFilter; 4], [TcpFilter; 4]) {
    let stages = |Authorization {
                      audit,
                      custom,
                      deny,
                      allow: [local, shared],
                  }: &Authorization,
                  protocol| {
        let rbac = |rules: &Option<Vec<NamedRule>>, action: Action| {
            let encoder = RuleEncoder {
                own,
                grants: action == Action::Allow,
                protocol,
                is_sidecar: !policies.is_ingress,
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
    };

    let mut http = stages(&policies.http, RbacProtocol::Http);
    let [_, deny, ..] = &mut http;

    for (is_denied, name, rule) in [
        (policies.denies_tunnels, "tunnel", tunnel()),
        (
            policies.denies_ambiguous_paths,
            "ambiguous path",
            ambiguous_path(),
        ),
    ] {
        if is_denied {
            let rules = deny.rules.get_or_insert_with(|| Rbac {
                action: Action::Deny.into(),
                ..Rbac::default()
            });
            rules.policies.insert(name.to_owned(), rule);
        }
    }

    let tcp = stages(&policies.tcp, RbacProtocol::Tcp).map(
        |HttpFilter {
             rules,
             shadow_rules,
             shadow_rules_stat_prefix,
         }| TcpFilter {
            rules,
            shadow_rules,
            shadow_rules_stat_prefix,
            stat_prefix: "inbound.".to_owned(),
            ..TcpFilter::default()
        },
    );

    (http, tcp)
}
