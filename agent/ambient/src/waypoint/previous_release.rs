//! The node proxy parses the client that a waypoint of the previous release names.

use federation_model::testing::parse;
use federation_testkit::fixtures;

use super::*;

#[test]
fn waypoints_keep_their_alpn_name_and_label() {
    let names = [OWN_IDENTITY_ALPN, agent_ir::waypoint::ROUTABLE_LABEL];
    fixtures::assert_unchanged("waypoint-names.txt", names.join("\n") + "\n");
}

#[test]
fn node_proxy_parses_the_client_in_the_alpn_names() {
    // `agent-xds` writes this fixture.
    for recording in fixtures::read("waypoint-alpn.txt") {
        check_names(recording.text().trim_end());
    }
}

/// Envoy replaces the command operators in `format`, and splits the list at the commas.
fn check_names(format: &str) {
    let client = "spiffe://east.lab/ns/demo/sa/client";

    let waypoint = PodWaypoint {
        name: "way".into(),
        id: Some(parse("spiffe://east.lab/ns/demo/sa/way-isthmus")),
        route: Route::to(Vec::new()),
        server_name: pod_name("uid"),
        protocols: BTreeMap::new(),
        addresses: vec![parse("10.0.0.1"), parse("fd00::1")],
        rules: Authorization::default().into(),
        equals: Vec::new(),
    };

    for address in ["10.0.0.7", "fd00::7"] {
        let names = format
            .replace("%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%", address)
            .replace("%DOWNSTREAM_PEER_URI_SAN%", client);
        let names: Vec<Box<[u8]>> = names
            .split(',')
            .map(|name| name.as_bytes().into())
            .collect();

        let mut inbound = Inbound {
            client: waypoint.id.clone(),
            routed_for: None,
            source: parse("10.0.0.9"),
            destination: parse("10.0.0.1:8080"),
            server_name: String::new(),
            service: None,
            hop: Hop::ToWaypoint,
        };

        inbound.resolve_client(Some(&waypoint), &names).unwrap();
        assert_eq!(
            (inbound.source, inbound.client),
            (parse(address), Some(parse(client)))
        );
    }
}
