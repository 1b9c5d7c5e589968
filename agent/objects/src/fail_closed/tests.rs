use std::fmt::Debug;

use agent_policy::{AuthorizationPolicy, RateLimitPolicy, RequestAuthentication};

use super::*;
use crate::{Kind, PeerAuthentication, decode};

/// Checks that `invalid` is enforced like `expected`.
fn assert_replaced<K: Kind + Debug + PartialEq>(invalid: &Value, expected: &Value) {
    let object =
        |spec: &Value| json!({ "metadata": { "namespace": "shop", "name": "web" }, "spec": spec });
    let read = |object: &Value| decode::<K>(&Document::from_value(object).unwrap());
    assert!(read(&object(invalid)).is_err(), "{invalid}");

    let replacement = fail_closed(&K::RESOURCE, &object(invalid)).unwrap();
    assert_eq!(
        read(&replacement).unwrap(),
        read(&object(expected)).unwrap(),
        "{invalid}"
    );
}

#[test]
fn unreadable_allow_rule_matches_nothing_and_unreadable_deny_condition_is_true() {
    let web = json!({ "matchLabels": { "app": "web" } });
    let to = |operation: Value| json!({ "to": [{ "operation": operation }] });
    let typo = to(json!({ "paths": ["/admin"], "method": ["GET"] }));
    let admin = to(json!({ "paths": ["/admin"] }));
    let deny = |rule: &Value| json!({ "action": "DENY", "rules": [rule] });
    let sources =
        json!([{ "source": { "namespaces": ["a"] } }, { "source": { "trustDomains": ["*.b"] } }]);
    let all = deny(&json!({}));

    for (invalid, expected) in [
        (
            json!({ "selector": web, "rules": [typo, admin] }),
            json!({ "selector": web, "rules": [admin] }),
        ),
        (json!({ "selecter": web, "rules": [admin] }), json!({})),
        (
            json!({ "selector": { "app": "web" }, "rules": [admin] }),
            json!({}),
        ),
        (
            json!({ "selector": web, "rule": [admin] }),
            json!({ "selector": web }),
        ),
        (deny(&typo), deny(&admin)),
        (
            deny(&json!({ "from": sources, "to": admin["to"], "when": [{ "key": "a" }] })),
            deny(&admin),
        ),
        (json!({ "action": "DENY", "rule": [admin] }), all.clone()),
        (json!({ "action": "Deny", "rules": [admin] }), all.clone()),
        (json!({ "acton": "DENY", "rules": [admin] }), all.clone()),
        (
            json!({ "action": "DENY", "rules": vec![&admin; 1_001] }),
            all,
        ),
        (
            json!({ "action": "CUSTOM", "rules": [admin] }),
            deny(&admin),
        ),
    ] {
        assert_replaced::<AuthorizationPolicy>(&invalid, &expected);
    }
}

#[test]
fn other_unreadable_policies_require_mtls_reject_tokens_and_keep_limits() {
    let web = json!({ "matchLabels": { "app": "web" } });
    let mode = |mode| json!({ "selector": web, "mtls": { "mode": mode } });
    assert_replaced::<PeerAuthentication>(&mode("strict"), &mode("STRICT"));

    let valid = json!({ "issuer": "https://a" });
    let typo =
        json!({ "issuer": "b", "jwksUri": "https://b", "audience": ["c"], "fromCookies": ["d"] });
    let rejecting = json!({ "issuer": "b", "jwks": NO_KEYS, "fromCookies": ["d"] });
    assert_replaced::<RequestAuthentication>(
        &json!({ "jwtRules": [valid, typo] }),
        &json!({ "jwtRules": [valid, rejecting] }),
    );

    let with = |name: &str, value: &str| json!({ "jwtRules": [{ "issuer": "b", "jwks": NO_KEYS, name: value }] });
    for invalid in [with("presence", "required"), with("presense", "REQUIRED")] {
        assert_replaced::<RequestAuthentication>(&invalid, &with("presence", "REQUIRED"));
    }

    let limits = |limits| json!({ "selector": web, "limits": limits });
    assert_replaced::<RateLimitPolicy>(
        &limits(json!([{ "requests": 0 }, { "requests": 1 }])),
        &limits(json!([{ "requests": 1 }])),
    );
}
