//! Checks of the table of rules.

use std::collections::BTreeSet;

use super::*;

#[test]
fn rules_are_unique_and_specific() {
    let mut seen = BTreeSet::new();
    for rule in RULES {
        assert!(
            seen.insert((rule.group, rule.resource, rule.scope, rule.name)),
            "{rule} is there twice"
        );
        assert!(!rule.verbs.is_empty() && !rule.purpose.is_empty(), "{rule}");
        assert!(
            rule.verbs.iter().all(|verb| *verb != "*") && rule.resource != "*",
            "{rule} is a wildcard"
        );
    }
}

#[test]
fn secrets_are_never_listed() {
    for rule in RULES.iter().filter(|rule| rule.resource == "secrets") {
        if rule.scope == Secrets {
            assert_eq!(rule.verbs, ["get"], "{rule}");
            continue;
        }
        assert!(matches!(rule.scope, OwnNamespace | Replicas), "{rule}");
        assert!(rule.name.is_some() || rule.verbs == ["create"], "{rule}");
    }
}

#[test]
fn missing_permission_is_readable() {
    let rule = *read_rule("discovery.k8s.io", "endpointslices").unwrap();
    let missing = MissingPermission {
        rule,
        verbs: vec!["list", "watch"],
    };

    assert_eq!(
        missing.to_string(),
        "list, watch of discovery.k8s.io/endpointslices in the whole cluster: reads the endpoints of exported Services; \
         writes the EndpointSlices of imports"
    );
}
