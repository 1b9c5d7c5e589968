//! The cost of a change follows its size, and the number of nodes that need it.

use std::net::{Ipv4Addr, SocketAddr};

use agent_ambient::{NodeConfig, NodeEncoder, Outdated};
use agent_testkit::resources::{pod, service};
use serde_json::json;

use super::{Cluster, policy, stream};

fn with_endpoints(count: u32) -> Cluster {
    let endpoint = |index| SocketAddr::from((Ipv4Addr::from_bits(0x0a01_0000 + index), 8080));
    let endpoints = Vec::from_iter((0..count).map(endpoint));
    Cluster::new(service("large", "10.96.0.1", ("http", 80), &endpoints))
}

/// The size of the message to a node when a Service with `count` endpoints loses one.
fn bytes_for_one_endpoint(count: u32) -> usize {
    let mut stream = stream();
    let mut config = NodeConfig::default();
    stream.update(&mut config, &with_endpoints(count).translate());

    let smaller = with_endpoints(count - 1);
    let bytes = stream.update(&mut config, &smaller.translate()).unwrap();
    assert_eq!(config, smaller.config());
    bytes
}

#[test]
fn node_gets_only_the_changed_endpoint_of_a_large_service() {
    assert!(bytes_for_one_endpoint(5_000) <= 2 * bytes_for_one_endpoint(10));
}

#[test]
fn pod_outside_the_mesh_concerns_only_its_node() {
    let mut job = pod("job", "job", "10.0.9.1", json!({}));
    job["metadata"]["namespace"] = "kube-system".into();
    job["spec"]["nodeName"] = "b".into();

    let mut encoder = NodeEncoder::default();
    encoder.update(&Cluster::new([]).translate());

    let Outdated {
        nodes,
        is_shared_part,
    } = encoder.update(&Cluster::new([job]).translate());
    assert!(!is_shared_part);
    assert!(!nodes.contains("proxy-a"), "{nodes:?}");
}

#[test]
fn pods_of_a_node_share_one_copy_of_their_rules() {
    let rule = json!({"from": [{"source": {"namespaces": ["only-once"]}}]});
    let replica = |index| {
        let mut replica = pod(
            &format!("web-{index}"),
            "web",
            format!("10.0.1.{index}"),
            json!({}),
        );
        replica["spec"]["nodeName"] = "a".into();
        replica
    };

    let copies = |replicas| {
        let cluster = Cluster::new(
            (0..replicas)
                .map(replica)
                .chain([policy("ALLOW", rule.clone())]),
        );
        stream()
            .message(&cluster.translate())
            .unwrap()
            .matches("only-once")
            .count()
    };

    assert!(copies(1) > 0);
    assert_eq!(copies(100), copies(1));
}
