//! Rules of filters. `agent/agent/tests/it/access.rs` sends requests through them.

use agent_envoy_api::envoy::config::rbac::v3::Policy;
use agent_policy::MatchEffect::{Grants, Restricts};
use agent_policy::{
    Attribute, AuthorizationRule, ClientIdentity, Condition, EnforcementPoint, Glob, MatchEffect,
    SecurityBehavior,
};
use prost::Message;

use super::condition::{RbacProtocol, RuleEncoder};

fn rule(
    effect: MatchEffect,
    protocol: RbacProtocol,
    attribute: Attribute,
    is_negated: bool,
) -> Policy {
    let own = "east.lab".parse().unwrap();
    let rule = AuthorizationRule {
        when: vec![Condition::new(attribute, is_negated)],
        ..AuthorizationRule::default()
    };

    let behavior = SecurityBehavior::default();
    RuleEncoder {
        own: &own,
        effect,
        protocol,
        point: EnforcementPoint::IngressGateway,
        behavior,
    }
    .rule(&rule)
}

#[test]
fn wildcards_never_grant_access_to_other_trust_domains() {
    let any = |text: &str| Glob::try_from(text.to_owned()).unwrap();
    let identities = [
        ClientIdentity::Principal(any("*")),
        ClientIdentity::Principal(any("*/ns/shop/sa/web")),
        ClientIdentity::Namespace(any("shop")),
        ClientIdentity::Account {
            namespace: "shop".to_owned(),
            name: "web".to_owned(),
        },
    ];

    for identity in identities {
        let names_own = |effect, is_negated| {
            let attribute = Attribute::Identity(vec![identity.clone()]);
            let rule = rule(effect, RbacProtocol::Tcp, attribute, is_negated);
            // The local gateway has no identity for policies.
            let rule = String::from_utf8_lossy(&rule.encode_to_vec())
                .replace("east.lab/isthmus/gateway", "");
            rule.contains("east.lab") || rule.contains("east\\\\.lab")
        };

        // A negated condition of a policy that allows must exclude all of them, too.
        let found = [
            (Grants, false),
            (Grants, true),
            (Restricts, false),
            (Restricts, true),
        ]
        .map(|(effect, is_negated)| names_own(effect, is_negated));
        assert_eq!(found, [true, false, false, true], "{identity:?}");
    }
}

#[test]
fn conditions_that_no_client_can_meet_are_valid_for_envoy() {
    let without_slash = Glob::Exact("issuer".to_owned());
    for attribute in [
        Attribute::Identity(Vec::new()),
        Attribute::TokenSubject(vec![without_slash]),
    ] {
        let rule = format!("{:?}", rule(Grants, RbacProtocol::Http, attribute, false));
        assert!(
            rule.contains("NotId") && !rule.contains("ids: []"),
            "{rule}"
        );
    }
}
