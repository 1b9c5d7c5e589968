//! The agent parses the nodes in the bootstraps of the previous release.

use federation_kit::grpc::LocalAddr;
use federation_model::testing::parse;
use federation_testkit::fixtures;
use prost::Name;
use prost_reflect::{DescriptorPool, DeserializeOptions, DynamicMessage};

use super::*;
use crate::bootstrap::{self, Bootstrap};

/// Converts the `node` of a bootstrap to protobuf, as Envoy does, and parses it.
fn parse_node(json: &serde_json::Value) -> NodeInfo {
    let pool = DescriptorPool::decode(agent_envoy_api::DESCRIPTORS).unwrap();
    let descriptor = pool.get_message_by_name(&Node::full_name()).unwrap();
    // The descriptor has only the fields that the agent reads.
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let node = DynamicMessage::deserialize_with_options(descriptor, json, &options).unwrap();
    NodeInfo::parse(Some(&node.transcode_to().unwrap())).unwrap()
}

#[test]
fn agent_parses_nodes_of_pods() {
    // `agent-inject` writes this fixture.
    for recording in fixtures::read("envoy-pod-nodes.json") {
        check_nodes_of_pods(recording.text());
    }
}

fn check_nodes_of_pods(recorded: &str) {
    // Kubernetes replaces the variables.
    let recorded = recorded
        .replace("$(POD_NAME)", "web-0")
        .replace("$(POD_IPS)", "10.0.0.1,fd00::1");
    let nodes: serde_json::Value = serde_json::from_str(&recorded).unwrap();

    for (group, has_telemetry) in [("without telemetry", false), ("with telemetry", true)] {
        for (role, gateway) in [
            ("sidecar", false),
            ("ingress gateway", true),
            ("waypoint", true),
        ] {
            let meta = NodeMeta {
                pod_ips: Some("10.0.0.1,fd00::1".into()),
                gateway,
                ..NodeMeta::default()
            };

            let expected = NodeInfo {
                id: "web-0".into(),
                version: None,
                meta,
                has_telemetry,
                keeps_client_address: false,
                scrape_targets: Vec::new(),
            };
            assert_eq!(parse_node(&nodes[group][role]), expected, "{role} {group}");
        }
    }
}

#[test]
fn standalone_envoy_keeps_its_node_metadata() {
    let meta = NodeMeta {
        outbound: Some(parse("127.0.0.1:15001")),
        bind_vips: true,
        namespace: Some(parse("demo")),
        service_account: Some("echo".into()),
        labels: Some(Arc::new([("app".into(), "echo".into())].into())),
        inbound: vec![Inbound {
            service: parse("echo"),
            namespace: parse("demo"),
            port: parse("80"),
            listen: parse("[::1]:15006"),
            backend: parse("127.0.0.1:8080"),
        }],
        ..NodeMeta::default()
    };

    let rendered = bootstrap::render(&Bootstrap {
        node_id: "echo-0".into(),
        node_cluster: "east".into(),
        meta: meta.clone(),
        admin: parse("127.0.0.1:15000"),
        agent: LocalAddr::Tcp(parse("127.0.0.1:15010")),
        protocol: bootstrap::XdsProtocol::Delta,
    });

    let node = &serde_json::from_str::<serde_json::Value>(&rendered).unwrap()["node"];
    fixtures::assert_unchanged("envoy-standalone-node.json", format!("{node:#}\n"));
    assert_eq!(
        parse_node(node),
        NodeInfo {
            id: "echo-0".into(),
            version: None,
            meta,
            has_telemetry: false,
            keeps_client_address: false,
            scrape_targets: Vec::new(),
        }
    );
}
