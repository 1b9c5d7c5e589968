//! NetworkPolicies, and the policies of a CNI.

use super::*;

fn backend_policy(ingress: Value) -> Value {
    json!({"podSelector": {"matchLabels": {"tier": "backend"}}, "ingress": ingress})
}

fn app(name: &str) -> Value {
    json!({"podSelector": {"matchLabels": {"app": name}}})
}

#[test]
fn only_the_peers_of_a_network_policy_fail_over() {
    let team = |name| json!({"matchLabels": {"team": name}});
    let block = json!({"cidr": "10.0.0.0/23", "except": ["10.0.0.2/32"]});
    let mut cluster = Cluster::failed_over(false);

    for (from, expected) in [
        (json!([app("friend")]), "friend"),
        (json!([app("cart")]), ""),
        (json!([{"podSelector": {}}]), "friend stranger"),
        (json!([{"namespaceSelector": {}}]), ALL),
        (
            json!([app("friend"), {"namespaceSelector": team("ops")}]),
            "friend monitor",
        ),
        (
            json!([{"namespaceSelector": team("mesh"), "podSelector": app("cart")["podSelector"]}]),
            "cart",
        ),
        (json!([{"ipBlock": block}]), "friend monitor"),
        (json!([{"ipBlock": {"cidr": "192.168.0.0/16"}}]), "node"),
        (json!([]), ALL),
    ] {
        cluster.put("NetworkPolicy", backend_policy(json!([{"from": from}])));
        assert_eq!(cluster.admitted(), expected, "{from}");
        assert_eq!(cluster.admitted_on(53, Protocol::Udp), expected, "{from}");
        assert_eq!(cluster.restrictions(), "");
    }
}

#[test]
fn rule_applies_to_the_ports_of_the_pods() {
    let mut cluster = Cluster::failed_over(false);

    for (port, tcp, udp) in [
        (json!({"port": 8080}), "friend", ""),
        (json!({"port": 80}), "", ""),
        (json!({"port": "web"}), "friend", ""),
        (json!({"port": "http"}), "", ""),
        (json!({"port": 5000, "endPort": 8080}), "friend", ""),
        (
            json!({"port": 5000, "endPort": 8080, "protocol": "UDP"}),
            "",
            "friend",
        ),
        (json!({"protocol": "UDP"}), "", "friend"),
    ] {
        let rule = json!({"from": [app("friend")], "ports": [port]});
        cluster.put("NetworkPolicy", backend_policy(json!([rule])));
        assert_eq!(cluster.admitted(), tcp, "{port}");
        assert_eq!(cluster.admitted_on(53, Protocol::Udp), udp, "{port}");
    }
}

#[test]
fn policy_for_other_pods_restricts_only_while_the_labels_are_unknown() {
    let mut cluster = Cluster::failed_over(false);
    let frontend = json!({"matchLabels": {"tier": "frontend"}});
    let policy = json!({"podSelector": frontend, "ingress": [{"from": [app("friend")]}]});
    cluster.put("NetworkPolicy", policy);
    assert_eq!(cluster.admitted(), ALL);

    cluster.last_pods = LastPods::default();
    cluster.translator = Translator::default();
    assert_eq!(cluster.admitted(), "friend");
    assert!(cluster.restrictions().contains("none of its pods"));
}

#[test]
fn pod_that_leaves_its_service_does_not_replace_the_last_labels() {
    let mut cluster = Cluster::new(false);
    cluster.put(
        "NetworkPolicy",
        backend_policy(json!([{"from": [app("friend")]}])),
    );

    cluster.put_pod("shop", "web", "10.0.0.9", json!({"app": "debug"}), false);
    cluster.access();
    cluster.delete_pod();
    assert_eq!(cluster.admitted(), "friend");
    assert_eq!(cluster.restrictions(), "");
}

#[test]
fn client_loses_its_failover_with_its_label() {
    let mut cluster = Cluster::failed_over(false);
    let peer = json!({"namespaceSelector": {}, "podSelector": {"matchLabels": {"may": "call"}}});
    cluster.put("NetworkPolicy", backend_policy(json!([{"from": [peer]}])));

    for (labels, expected) in [(json!({"may": "call"}), "stranger ads"), (json!({}), "")] {
        cluster.put_pod("shop", "stranger", "10.0.0.2", labels.clone(), false);
        cluster.put_pod("mesh", "ads", "10.0.2.2", labels, true);
        assert_eq!(cluster.admitted(), expected);
    }
}

#[test]
fn egress_rules_of_a_client_must_allow_the_local_pods() {
    let mut cluster = Cluster::failed_over(false);
    let others = "friend monitor cart ads node";

    for (to, expected) in [
        (app("gateway"), others),
        (
            json!({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}),
            others,
        ),
        (json!({"ipBlock": {"cidr": "10.0.0.0/8"}}), ALL),
        (
            json!({"podSelector": {"matchLabels": {"tier": "backend"}}}),
            ALL,
        ),
    ] {
        let mut policy = app("stranger");
        policy["policyTypes"] = json!(["Egress"]);
        policy["egress"] = json!([{"to": [to]}]);
        cluster.put("NetworkPolicy", policy);
        assert_eq!(cluster.admitted(), expected, "{to}");
    }
}

#[test]
fn policy_of_a_cni_ends_the_failover_in_its_scope() {
    let mut cluster = Cluster::failed_over(false);

    for (key, expected) in [("ops/own", ALL), ("shop/own", ""), ("global", "")] {
        let policies = [(ObjectKey::from(key.to_owned()), ())].into();
        cluster.source.objects.cni_policies = [("CiliumNetworkPolicy".to_owned(), policies)].into();

        assert_eq!(cluster.admitted(), expected, "{key}");
        assert_eq!(cluster.restrictions().contains(key), expected.is_empty());
    }
}

#[test]
fn ingress_gateway_fails_over_only_if_all_its_pods_may() {
    let mut cluster = Cluster::failed_over(false);
    cluster.put(
        "NetworkPolicy",
        backend_policy(json!([{"from": [app("friend")]}])),
    );
    let workloads = cluster.access().workloads;

    for (pods, expected) in [(&["friend"][..], 1), (&["friend", "stranger"], 0), (&[], 0)] {
        let pods = pods.iter().map(|name| format!("shop/{name}"));
        let members = agent_ir::GatewayMembers::Pods(pods.collect());
        let guards = &cluster.translator.failover.proxies.current;
        assert_eq!(
            guards.admitted_ports_of(&members, &workloads).len(),
            expected
        );
    }
}
