//! The configuration of node proxies and machines is compatible with the previous release, in both
//! directions.

use std::sync::Arc;

use agent_ambient::{Changes, OLDEST_PROTOCOL_VERSION, PROTOCOL_VERSION};
use agent_data_plane::endpoint_selector::EndpointSelector;
use agent_data_plane::{ExpectedPeer, ExportedPort, Via};
use agent_ir::{Clusterset, RemoteEndpoint};
use agent_testkit::clusterset::{
    config, egress, exported_route, gateway_target, plain_target, port,
};
use agent_testkit::node_stream::NodeStream;
use agent_testkit::resources::{self, service};
use federation_model::testing::{bundle, parse};
use federation_model::{AppProtocol, EndpointId, ExportScope, Revoked};
use federation_testkit::fixtures;

use super::machines::machine;
use super::{WEB, waypoints};

fn clusterset() -> Clusterset {
    let mut clusterset = config([]);
    let id = port("demo/web", 80);
    let mut west = bundle("west.lab", 1, &[1]);
    west.revoked = [
        Revoked::Identity(parse("spiffe://west.lab/ns/a/sa/b")),
        Revoked::Certificate(parse("1f")),
    ]
    .into();
    let trust = Arc::make_mut(&mut clusterset.trust);
    trust.bundles.insert(parse("west.lab"), west);
    trust
        .cluster_domains
        .insert(parse("west.lab"), parse("west"));

    let mut listed = gateway_target(parse("239.0.0.1:1"), "west", &id);
    listed.via = Via::Mtls {
        sni: id.sni(),
        trust_domain: parse("west.lab"),
        expect: ExpectedPeer::AnyOfNamespace(parse("demo")),
    };
    listed.remote = Some(Arc::new(RemoteEndpoint {
        cluster_tag: None,
        has_standby: false,
        port: id.clone(),
        selector: EndpointSelector::new(EndpointId(1), None),
        gateways: vec![parse("192.0.2.2:15443")],
        hostname: None,
        class: Arc::default(),
        is_outdated: false,
    }));
    let priorities = [vec![plain_target(parse("10.0.0.8:80"))], vec![listed]];
    clusterset.imports.insert(
        id.clone(),
        egress("240.0.0.1", AppProtocol::Http, priorities),
    );
    clusterset.exports.insert(
        id,
        ExportedPort {
            scope: ExportScope::Clusters([parse("west")].into()),
            ..exported_route()
        },
    );
    clusterset
        .exports
        .insert(port("demo/db", 80), exported_route());
    clusterset
}

/// The first messages to a node proxy and to a machine, and an update that removes entries.
fn messages() -> String {
    let web = service("web", "10.96.0.1", ("grpc", 80), &[parse(WEB)]);
    let all = [
        resources::parse(include_str!("protocol.yaml")),
        web.clone(),
        vec![machine("vm", "192.0.2.1")],
    ];
    let first = waypoints::cluster(all.concat()).translate_with(clusterset());

    // The end of an export would also repeat its pods.
    let unexported = waypoints::cluster(all.concat()).translate_with(Clusterset {
        exports: [].into(),
        ..clusterset()
    });
    let second = waypoints::cluster([all[0].clone(), web].concat()).translate();

    let mut updated = NodeStream::new("proxy-a");
    updated.message(&unexported);

    let messages = [
        NodeStream::new("proxy-a").message(&first),
        NodeStream::new("demo/machine:vm").message(&first),
        updated.message(&second),
    ];
    messages.map(|message| message.unwrap() + "\n").concat()
}

#[test]
fn node_configuration_equals_that_of_the_previous_release() {
    let written = messages();

    let mut compared = 0;
    for version in OLDEST_PROTOCOL_VERSION..=PROTOCOL_VERSION {
        let name = format!("node-changes-{version}.jsonl");

        for recording in fixtures::load_if_released(&name, || written.clone().into()) {
            assert_eq!(written, recording.text(), "{}", recording.path.display());
            for line in recording.text().lines() {
                serde_json::from_str::<Changes>(line).unwrap();
            }
            compared += 1;
        }
    }

    assert!(compared > 0, "no release has a supported version");
}
