use serde_json::{Value, json};

use super::*;
use crate::home::SavedCluster;
use crate::json::merged;
use crate::setup::helm::with_defaults;

fn node(provider: &str) -> Value {
    json!({
        "kind": "Node",
        "spec": {"providerID": provider, "podCIDRs": ["10.244.0.0/24"]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}], "addresses": [{"type": "InternalIP", "address": "172.18.0.2"}]},
    })
}

fn kind_cluster() -> Vec<Value> {
    let default = json!({"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}});
    let service = |name, port| json!({"kind": "Service", "metadata": {"namespace": "isthmus-system", "name": name}, "spec": {"ports": [{"nodePort": port}]}});
    vec![
        node("kind://docker/west/west-control-plane"),
        json!({"kind": "StorageClass", "metadata": default}),
        json!({"kind": "ServiceCIDR", "spec": {"cidrs": ["10.96.0.0/16"]}}),
        service("isthmus-server", 30_400),
        service("other", 31_000),
    ]
}

fn causes(objects: &[Value], given: &Value) -> Vec<String> {
    let facts = Facts::new(objects.to_vec()).unwrap();
    let node_ports = json!({"gateway": {"service": {"type": "NodePort"}}});

    let mut east = SavedCluster {
        network: "east".to_owned(),
        pod_ranges: facts.pod_ranges.clone(),
        ..SavedCluster::default()
    };

    east.access.namespace = "isthmus-system".to_owned();

    let preflight = Preflight {
        name: &"west".parse().unwrap(),
        namespace: "isthmus-system",
        facts: &facts,
        values: &with_defaults(&merged([&facts.values(), &node_ports, given])).unwrap(),
        with_server: true,
        has_server_address: false,
        skipped: &[],
        clusterset: &Clusterset {
            clusters: [("east".parse().unwrap(), east)].into(),
            ..Clusterset::default()
        },
    };

    [preflight.problems(), preflight.warnings()]
        .concat()
        .iter()
        .map(|problem| problem.cause().to_owned())
        .collect()
}

#[test]
fn overlapping_pods_of_separate_networks_and_own_node_ports_pass() {
    assert_eq!(causes(&kind_cluster(), &json!({})), [""; 0]);
}

#[test]
fn values_that_do_not_suit_the_cluster_are_named() {
    for (given, expected) in [
        (
            json!({"network": "east"}),
            "west and east are both in the network east, but have pods in 10.244.0.0/24",
        ),
        (
            json!({"server": {"vips": {"v4": "10.244.0.0/16"}}}),
            "addresses of pods in west, 10.244.0.0/24",
        ),
        (
            json!({"server": {"vips": {"v4": "10.96.7.0/24"}}}),
            "addresses of Services in west, 10.96.0.0/16",
        ),
        (
            json!({"server": {"vips": {"v4": "172.16.0.0/12"}}}),
            "addresses of nodes in west, 172.18.0.2/32",
        ),
        (
            json!({"server": {"storage": {"className": "fast"}}}),
            "west has no StorageClass fast",
        ),
        (
            json!({"connectivity": {"inbound": false}, "gateway": {"service": {"nodePort": 31_000}}}),
            "west cannot run a federation server without an inbound address",
        ),
        (
            json!({"gateway": {"service": {"nodePort": 31_000}}}),
            "isthmus-system/other in west already uses the node port 31000",
        ),
    ] {
        let found = causes(&kind_cluster(), &given);
        assert!(
            matches!(found.as_slice(), [cause] if cause.contains(expected)),
            "{given}: {found:?}"
        );
    }
}

#[test]
fn empty_cluster_has_all_its_problems_reported() {
    let found = causes(&[], &json!({})).join("\n");
    assert!(
        ["no ready node", "no default StorageClass", "(check nodes)"]
            .iter()
            .all(|part| found.contains(part)),
        "{found}"
    );
}

#[test]
fn only_node_ports_need_a_node_with_an_internal_address() {
    let mut objects = kind_cluster();
    objects[0]["status"]["addresses"] = json!([{"type": "ExternalIP", "address": "192.0.2.9"}]);
    assert!(
        causes(&objects, &json!({}))
            .concat()
            .contains("no ready node with an internal address")
    );

    let balancer = json!({"service": {"type": "LoadBalancer"}});
    assert_eq!(
        causes(&objects, &json!({"server": balancer, "gateway": balancer})),
        [""; 0]
    );
}

#[test]
fn addresses_of_pods_decide_without_pod_ranges() {
    let slice = |address| json!({"kind": "EndpointSlice", "endpoints": [{"addresses": [address], "targetRef": {"kind": "Pod"}}]});
    let dual_stack = json!({"kind": "Node", "status": {"addresses": [{"type": "InternalIP", "address": "2001:db8::1"}]}});
    let listen = |address| {
        Facts::new(vec![dual_stack.clone(), slice(address)])
            .unwrap()
            .values()["listenAddress"]
            .clone()
    };
    assert_eq!(
        ["2001:db8::7", "2001:db8::1", "10.0.0.7"].map(listen),
        ["[::]", "0.0.0.0", "0.0.0.0"]
    );

    let objects = [kind_cluster(), vec![slice("247.240.3.4")]].concat();
    assert!(
        causes(&objects, &json!({}))
            .concat()
            .contains("addresses of pods in west, 247.240.3.4/32")
    );
}

#[test]
fn cluster_domain_comes_from_the_corefile() {
    for (line, expected) in [
        (
            "kubernetes corp.internal. in-addr.arpa ip6.arpa {",
            "corp.internal",
        ),
        ("kubernetes 10.0.0.0/8 corp.internal", "corp.internal"),
        ("kubernetes corp.internal cluster.local in-addr.arpa {", ""),
        ("# kubernetes corp.internal", ""),
        ("kubernetes {", ""),
    ] {
        let config =
            json!({"kind": "ConfigMap", "data": {"Corefile": format!(".:53 {{\n    {line}\n}}")}});
        assert_eq!(
            Facts::new(vec![config]).unwrap().values()["clusterDomain"]
                .as_str()
                .unwrap_or_default(),
            expected,
            "{line}"
        );
    }
}

#[test]
fn foreign_cpu_and_default_deny_are_warnings_until_the_values_handle_them() {
    let mut objects = kind_cluster();
    objects.push(json!({"kind": "Node", "status": {"nodeInfo": {"architecture": "s390x"}}}));
    objects.push(
        json!({"kind": "NetworkPolicy", "metadata": {"name": "deny"}, "spec": {"podSelector": {}}}),
    );

    let found = causes(&objects, &json!({})).concat();
    assert!(
        found.contains("has s390x nodes") && found.contains("deny in west isolates"),
        "{found}"
    );

    let values = json!({"networkPolicy": {"enabled": true}, "agent": {"nodeSelector": {"kubernetes.io/arch": "amd64"}}});
    assert_eq!(causes(&objects, &values), [""; 0]);
}

#[test]
fn address_of_the_control_plane_ranks_before_other_nodes() {
    let mut control_plane = node("k3s://b");
    control_plane["metadata"] =
        json!({"labels": {"node-role.kubernetes.io/control-plane": "true"}});
    control_plane["status"]["addresses"] = json!([{"type": "ExternalIP", "address": "192.0.2.9"}]);

    let facts = Facts::new(vec![node("k3s://a"), control_plane]).unwrap();
    assert_eq!(
        ["lb.example", "192.0.2.9", "172.18.0.2"].map(|it| facts.node_rank(it)),
        [None, Some(0), Some(1)]
    );
}
