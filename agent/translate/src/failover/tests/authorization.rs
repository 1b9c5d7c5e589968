//! AuthorizationPolicies, PeerAuthentications and RequestAuthentications.

use super::*;

const KIND: &str = "AuthorizationPolicy";

fn policy(action: &str, rule: Value) -> Value {
    json!({"selector": {"matchLabels": {"tier": "backend"}}, "action": action, "rules": [rule]})
}

fn from(source: Value) -> Value {
    json!({"from": [{"source": source}]})
}

fn only_get() -> Value {
    json!({"to": [{"operation": {"methods": ["GET"]}}]})
}

#[test]
fn only_the_clients_that_the_sidecar_admitted_fail_over() {
    let cart = json!({"principals": ["east.lab/ns/mesh/sa/cart"]});
    let port = |port: &str| json!({"to": [{"operation": {"ports": [port]}}]});
    let mut cluster = Cluster::failed_over(true);

    for (action, rule, expected) in [
        ("ALLOW", from(json!({"ipBlocks": ["10.0.0.1"]})), "friend"),
        (
            "ALLOW",
            from(json!({"ipBlocks": ["10.0.0.0/8"], "notIpBlocks": ["10.0.0.0/23"]})),
            "cart ads",
        ),
        (
            "DENY",
            from(json!({"ipBlocks": ["10.0.0.0/24"]})),
            "monitor cart ads node",
        ),
        ("ALLOW", from(cart), "cart"),
        ("ALLOW", port("8080"), ALL),
        ("ALLOW", port("80"), ""),
    ] {
        cluster.put(KIND, policy(action, rule.clone()));
        assert_eq!(cluster.admitted(), expected, "{action} {rule}");
        assert_eq!(cluster.restrictions(), "");
    }
}

#[test]
fn policy_that_names_the_service_applies_without_endpoints() {
    let mut cluster = Cluster::failed_over(true);
    let rule = from(json!({"ipBlocks": ["10.0.0.1"]}));
    let service = json!({"group": "", "kind": "Service", "name": "web"});
    cluster.put(KIND, json!({"targetRefs": [service], "rules": [rule]}));

    assert_eq!(cluster.admitted(), "friend");
}

#[test]
fn http_condition_admits_no_client_and_is_reported() {
    for has_sidecar in [true, false] {
        let mut cluster = Cluster::failed_over(has_sidecar);
        let mut spec = policy("ALLOW", only_get());
        spec["rules"] = json!([only_get(), from(json!({"ipBlocks": ["10.0.0.1"]}))]);
        cluster.put(KIND, spec);

        assert_eq!(cluster.admitted(), "friend");
        assert!(
            cluster
                .restrictions()
                .contains("AuthorizationPolicy shop/policy")
        );
    }
}

#[test]
fn proxies_fail_over_if_other_clusters_enforce_the_http_condition() {
    let mut cluster = Cluster::failed_over(true);
    let labels = json!({"isthmus.dev/share": "clusterset"});
    let mut spec = policy("ALLOW", only_get());
    spec["selector"] = json!({"matchLabels": {"app": "web"}});
    let metadata = json!({"namespace": "shop", "name": "policy", "labels": labels});
    cluster.apply(json!({"kind": KIND, "metadata": metadata, "spec": spec}));

    assert_eq!(cluster.admitted(), "cart ads");
}

#[test]
fn required_token_admits_no_client() {
    let mut cluster = Cluster::failed_over(true);
    let mut rule = json!({"issuer": "issuer", "jwksUri": "https://issuer.test/keys"});
    cluster.put("RequestAuthentication", json!({"jwtRules": [rule]}));
    assert_eq!(cluster.admitted(), ALL);

    rule["presence"] = json!("REQUIRED");
    cluster.put("RequestAuthentication", json!({"jwtRules": [rule]}));
    assert_eq!(cluster.admitted(), "");
    assert!(
        cluster
            .restrictions()
            .contains("RequestAuthentication shop/policy")
    );
}

#[test]
fn strict_pods_keep_plaintext_clients_from_failing_over_under_the_own_name() {
    let strict = json!({"mtls": {"mode": "STRICT"}});
    let mut cluster = Cluster::failed_over(true);
    cluster.put("PeerAuthentication", strict.clone());
    assert_eq!(cluster.admitted(), "cart ads");
    assert_eq!(cluster.admitted_on(53, Protocol::Udp), ALL);

    // Under the name of the import, the gateways have used mTLS for these clients.
    cluster.put_service(false);
    assert_eq!(cluster.admitted(), ALL);

    let mut without_sidecar = Cluster::failed_over(false);
    without_sidecar.put("PeerAuthentication", strict);
    assert_eq!(without_sidecar.admitted(), ALL);
}

#[test]
fn identities_restrict_no_local_client_of_pods_without_a_proxy() {
    let mut cluster = Cluster::failed_over(false);
    cluster.put(
        KIND,
        policy("ALLOW", from(json!({"principals": ["west.lab/*"]}))),
    );
    assert_eq!(cluster.admitted(), ALL);

    cluster.put(
        KIND,
        policy("ALLOW", from(json!({"ipBlocks": ["10.0.0.1"]}))),
    );
    assert_eq!(cluster.admitted(), "friend");
}

#[test]
fn policy_that_may_select_unknown_pods_applies() {
    let mut cluster = Cluster::failed_over(true);
    cluster.last_pods = LastPods::default();
    cluster.put(
        KIND,
        policy("ALLOW", from(json!({"ipBlocks": ["10.0.0.1"]}))),
    );

    assert_eq!(cluster.admitted(), "friend");
    assert!(cluster.restrictions().contains("none of its pods"));
}
