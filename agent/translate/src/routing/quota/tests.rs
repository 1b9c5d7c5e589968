use serde_json::{Value, json};

use super::*;
use crate::testing::resources::{istio, objects};

fn names(count: usize, prefix: &str) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}.example.com")).collect()
}

fn entry(key: &str, hosts: usize, ports: u16, mut spec: Value) -> Value {
    spec["hosts"] = names(hosts, "h").into();
    spec["ports"] = (1..=ports).map(|number| json!({"number": number, "protocol": "HTTP"})).collect();
    istio("ServiceEntry", key, spec)
}

fn endpoints(count: u8) -> Value {
    let endpoints: Value = (1..=count).map(|last| json!({"address": format!("192.0.2.{last}")})).collect();
    json!({"resolution": "STATIC", "endpoints": endpoints})
}

fn rules(count: usize) -> Value {
    let rule = |number| json!({"match": [{"uri": {"exact": format!("/{number}")}}], "route": [{"destination": {"host": "web"}}]});
    (0..count).map(rule).collect()
}

fn with(mut spec: Value, field: &str, value: Value) -> Value {
    spec[field] = value;
    spec
}

/// The resources that are ignored, with Istio's semantics or the default ones.
fn rejected(resources: &[Value], is_istio: bool) -> Vec<String> {
    let semantics = if is_istio { agent_policy::Semantics::Istio } else { agent_policy::Semantics::Isthmus };
    let settings = MeshSettings { root: "root".parse().unwrap(), semantics, ..MeshSettings::default() };
    let all = objects(resources);
    let (admitted, findings) =
        Admission::default().admit(&all, &MeshObjects::default(), &Imports::new(), &settings);
    let count = |it: &LocalObjects| {
        it.service_entries.len()
            + it.destination_rules.len()
            + it.virtual_services.len()
            + it.http_routes.len()
    };
    assert_eq!(count(&admitted) + findings.len(), count(&all));
    findings.iter().map(|finding| format!("{} {}", finding.kind.kind, finding.key)).collect()
}

#[test]
fn namespace_over_its_quota_loses_only_its_newest_entries() {
    let entries =
        [("team/a", "2027"), ("team/b", "2026"), ("root/a", "2027"), ("root/b", "2026"), ("shop/a", "2028")];
    let entries = entries.map(|(key, created)| {
        let mut entry = entry(key, 1_000, 20, json!({}));
        entry["metadata"]["creationTimestamp"] = created.into();
        entry
    });
    assert_eq!(rejected(&entries, false), ["ServiceEntry team/a"]);
}

#[test]
fn entry_pays_for_endpoints_that_its_hosts_cannot_share() {
    let shared = entry("team/a", 200, 50, endpoints(100));
    let internal = entry("team/a", 200, 50, with(endpoints(100), "location", json!("MESH_INTERNAL")));
    assert!(rejected(&[shared], false).is_empty());
    assert_eq!(rejected(&[internal], false), ["ServiceEntry team/a"]);
}

#[test]
fn destination_rule_pays_for_its_subsets_and_exports() {
    let subsets: Value =
        (0..100).map(|number| json!({"name": format!("s{number}"), "labels": {"a": "b"}})).collect();
    let exports: Value = (0..100).map(|number| format!("n{number}")).collect();
    let rule = |key, field, value| {
        istio("DestinationRule", key, with(json!({"host": "*.example.com"}), field, value))
    };
    for (rule, expected) in [
        (rule("team/a", "subsets", subsets.clone()), &["DestinationRule team/a"][..]),
        (rule("other/a", "subsets", subsets.clone()), &["DestinationRule other/a"]),
        (rule("root/a", "subsets", subsets), &["ServiceEntry team/a"]),
        (rule("team/a", "exportTo", exports), &["DestinationRule team/a"]),
        (rule("team/a", "trafficPolicy", json!({"tls": {"mode": "SIMPLE"}})), &[]),
    ] {
        assert_eq!(rejected(&[entry("team/a", 100, 10, endpoints(10)), rule], true), expected);
    }
}

#[test]
fn virtual_service_pays_for_hosts_gateways_and_delegates() {
    let service =
        |key, hosts, http| istio("VirtualService", key, json!({"hosts": names(hosts, "h"), "http": http}));
    let delegation = json!([{"delegate": {"name": "delegate", "namespace": "other"}}]);
    let delegate = istio("VirtualService", "other/delegate", json!({"http": rules(1_000)}));
    let server = |number| json!({"port": {"number": number, "protocol": "HTTP"}, "hosts": ["*"]});
    let gateway = istio(
        "Gateway",
        "team/edge",
        json!({"selector": {"a": "b"}, "servers": Value::from_iter((1..=100).map(server))}),
    );
    let mut at_gateway = service("team/a", 20, rules(100));
    at_gateway["spec"]["gateways"] = json!(["edge"]);
    for (resources, expected) in [
        (vec![service("team/a", 20, rules(100))], &[][..]),
        (
            vec![service("team/a", 1_000, rules(1_000)), service("shop/a", 1, rules(1))],
            &["VirtualService team/a"],
        ),
        (
            vec![service("team/a", 1, rules(1_000)), entry("team/a", 1, 100, json!({}))],
            &["VirtualService team/a"],
        ),
        (vec![service("team/a", 1, rules(1_000)), entry("other/a", 1, 100, json!({}))], &[]),
        (vec![at_gateway, gateway], &["VirtualService team/a"]),
        (vec![service("team/a", 1_000, delegation.clone()), delegate.clone()], &["VirtualService team/a"]),
        (vec![service("team/a", 16, delegation), delegate], &[]),
    ] {
        assert_eq!(rejected(&resources, false), expected);
    }
}

#[test]
fn http_route_pays_for_listeners_and_hostnames() {
    let object = |kind, name, spec: Value| json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"namespace": "team", "name": name}, "spec": spec});
    let listeners: Value =
        (1..=64).map(|port| json!({"name": format!("l{port}"), "port": port, "protocol": "HTTP"})).collect();
    let gateway = object("Gateway", "edge", json!({"gatewayClassName": "isthmus", "listeners": listeners}));
    let rule = json!({"matches": vec![json!({"path": {"value": "/a"}}); 64], "backendRefs": [{"name": "web", "port": 80}]});
    let route = |parent| {
        object(
            "HTTPRoute",
            "a",
            json!({"parentRefs": [parent], "hostnames": names(16, "h"), "rules": [rule, rule]}),
        )
    };
    assert_eq!(rejected(&[gateway.clone(), route(json!({"name": "edge"}))], false), ["HTTPRoute team/a"]);
    assert!(rejected(&[gateway, route(json!({"name": "edge", "sectionName": "l1"}))], false).is_empty());
}
