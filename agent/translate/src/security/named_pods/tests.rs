use agent_data_plane::machine::Registration;
use agent_ir::{PodNetwork, Topology};
use agent_policy::{PolicyTarget, RootNamespaces};
use federation_model::testing::parse;
use serde_json::json;

use super::*;
use crate::security::security_policies;
use crate::testing::resources::objects;

fn pod(namespace: &str, name: &str, node: &str, address: Option<&str>) -> Workload {
    Workload {
        addresses: address.into_iter().map(parse).collect(),
        topology: vec![Topology::Node(node.to_owned())],
        network: Some(Arc::default()),
        ..Workload::new(
            &parse("east.lab"),
            &parse(namespace),
            name.into(),
            "default",
        )
        .unwrap()
    }
}

/// Those of some addresses at which a `DENY` for the namespace `team` matches a client.
fn denied(named: &mut NamedPods, pods: &[Workload]) -> Vec<&'static str> {
    let policy = json!({
        "apiVersion": "security.istio.io/v1",
        "kind": "AuthorizationPolicy",
        "metadata": {"name": "deny", "namespace": "shop"},
        "spec": {"action": "DENY", "rules": [{"from": [{"source": {"namespaces": ["team"]}}]}]},
    });
    let policies = security_policies(&objects(&[policy]), &RootNamespaces::default());
    let ranges = [
        ("a", ["10.1.0.0/24", "fd00:1::/64"]),
        ("b", ["10.2.0.0/24", "fd00:2::/64"]),
    ]
    .map(|(node, ranges)| (node.into(), ranges.map(parse).into()));

    let workloads = pods.iter().cloned().collect();
    let complete = named.add_to(policies.into(), &workloads, &ranges.into());
    let rules = complete.effective(&parse("shop"), PolicyTarget::Pod(None));

    let mut addresses = vec![
        "10.1.0.1",
        "10.1.0.2",
        "10.1.0.3",
        "10.1.0.254",
        "10.2.0.3",
        "192.0.2.1",
        "fd00:1::1",
        "fd00:1::9",
    ];
    addresses.retain(|it| rules.http.names_pod_at(parse(it)));
    addresses
}

#[test]
fn starting_pod_is_denied_at_each_free_address_of_its_node() {
    let mut named = NamedPods::default();
    let controller = pod("ingress", "controller", "a", Some("10.1.0.2"));

    let starting = [controller.clone(), pod("team", "job", "a", None)];
    assert_eq!(
        denied(&mut named, &starting),
        ["10.1.0.3", "10.1.0.254", "fd00:1::9"]
    );

    let running = [controller, pod("team", "job", "a", Some("10.1.0.3"))];
    assert_eq!(denied(&mut named, &running), ["10.1.0.3"]);
}

#[test]
fn other_pods_without_an_address_deny_nothing() {
    let ended = Workload {
        network: None,
        ..pod("team", "ended", "a", None)
    };
    let pods = [ended, pod("ingress", "controller", "a", None)];
    assert!(denied(&mut NamedPods::default(), &pods).is_empty());
}

#[test]
fn range_that_the_cni_ignores_denies_nothing() {
    let pods = [
        pod("ingress", "controller", "b", Some("10.1.0.2")),
        pod("team", "job", "a", None),
    ];
    assert_eq!(denied(&mut NamedPods::default(), &pods), ["fd00:1::9"]);
}

#[test]
fn virtual_machine_opens_no_address_for_a_starting_pod() {
    let registration = Registration {
        uid: String::new(),
        token_hash: String::new(),
        key_hash: None,
        has_reported: false,
        ports: BTreeSet::new(),
    };
    let network = PodNetwork {
        machine: Some(registration),
        ..PodNetwork::default()
    };
    let machine = Workload {
        network: Some(network.into()),
        ..pod("team", "machine:fake", "a", Some("10.1.0.3"))
    };

    let pods = [machine, pod("team", "job", "a", None)];
    assert!(denied(&mut NamedPods::default(), &pods).contains(&"10.1.0.3"));
}
