//! Where the routes of a waypoint lead, and which identity the destination sees.

use std::sync::Arc;

use agent_ambient::{Hop, Inbound};
use agent_ir::Ir;
use agent_testkit::resources::{pod, service};
use federation_model::testing::parse;
use serde_json::{Value, json};

use super::{object, policy, route, translate};
use crate::node_config;

const WAYPOINT: &str = "east.lab/ns/demo/sa/waypoint";

/// Whether ambient clients send their requests for `api` to the waypoint.
fn is_routed(resources: &[Value]) -> bool {
    node_config(&translate(resources))
        .route("demo/web", parse("10.96.0.2:80"))
        .unwrap()
        .http
        .is_some()
}

/// The client that the policies of a pod see when `peer` names `client`. `None` if the connection
/// is denied.
fn seen(ir: &Arc<Ir>, pod: &str, peer: &str, client: &str) -> Option<String> {
    let config = node_config(ir);
    let member = config.pods[pod].member.as_ref().unwrap();

    let mut inbound = Inbound {
        client: Some(parse(&format!("spiffe://{peer}"))),
        routed_for: None,
        source: parse("10.0.0.9"),
        destination: (config.pods[pod].addresses[0], 9_080).into(),
        server_name: String::new(),
        service: None,
        hop: if member.waypoint.is_some() {
            Hop::ToWaypoint
        } else {
            Hop::Direct
        },
    };

    let named = format!("isthmus-client 10.0.0.2 spiffe://{client}");
    let protocols: [Box<[u8]>; 2] =
        ["isthmus-waypoint", named.as_str()].map(|name| name.as_bytes().into());
    inbound
        .resolve_client(member.waypoint.as_ref(), &protocols)
        .ok()?;

    // The clusterset of these tests has no exports.
    if peer.starts_with("east.lab") {
        member
            .authorize(config.federation.as_ref().unwrap(), &inbound)
            .ok()?;
    }

    Some(inbound.client?.to_string().replace("spiffe://", ""))
}

#[test]
fn route_leads_to_a_sidecar_only_if_the_waypoint_gains_nothing_there() {
    let to_till = route("[{backendRefs: [{name: till, namespace: sidecars, port: 80}]}]");
    assert!(!is_routed(&[]) && is_routed(std::slice::from_ref(&to_till)));

    for (action, source, expected) in [
        (
            "ALLOW",
            "principals: [cluster.local/ns/demo/sa/waypoint]",
            true,
        ),
        ("ALLOW", "principals: ['*']", true),
        ("ALLOW", "namespaces: [demo]", false),
        ("DENY", "namespaces: [other]", false),
        ("ALLOW", "ipBlocks: [10.0.0.9]", false),
    ] {
        let spec = format!("{{action: {action}, rules: [{{from: [{{source: {{{source}}}}}]}}]}}");
        assert_eq!(
            is_routed(&[to_till.clone(), policy("sidecars/till", &spec)]),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn waypoint_enforces_the_policy_of_a_service_whose_pods_have_no_proxy() {
    let mut resources = service("api", "10.96.0.2", ("http", 80), &[parse("10.0.0.7:9080")]);
    resources.push(pod(
        "api",
        "api",
        "10.0.0.7",
        json!({"istio.io/dataplane-mode": "none"}),
    ));
    assert!(!is_routed(&resources));

    resources.push(policy("api", "{targetRefs: [{kind: Service, name: api}]}"));
    assert!(is_routed(&resources));
}

#[test]
fn route_of_another_namespace_cannot_use_the_identity_of_the_waypoint() {
    let spec = "{hosts: [api.demo.svc.cluster.local], http: [{route: [{destination: {host: store.other.svc.cluster.local}}]}]}";
    assert!(is_routed(&[object("VirtualService", "demo/api", spec)]));
    assert!(!is_routed(&[object("VirtualService", "other/api", spec)]));
}

#[test]
fn client_gains_the_identity_of_a_waypoint_only_where_a_policy_names_it() {
    let clients = ["east.lab/ns/demo/sa/db", "east.lab/ns/shop/sa/cart"];

    for (action, source, expected) in [
        (
            "ALLOW",
            "principals: [cluster.local/ns/demo/sa/waypoint]",
            [true, true],
        ),
        ("ALLOW", "namespaces: [demo]", [true, false]),
        ("ALLOW", "namespaces: [shop]", [false, false]),
        ("DENY", "namespaces: [shop]", [true, false]),
        ("DENY", "notNamespaces: [demo]", [true, false]),
    ] {
        let spec = format!("{{action: {action}, rules: [{{from: [{{source: {{{source}}}}}]}}]}}");
        let ir = translate(&[policy("other/store", &spec)]);
        let expected = expected.map(|is_allowed| is_allowed.then(|| WAYPOINT.to_owned()));
        assert_eq!(
            clients.map(|client| seen(&ir, "store", WAYPOINT, client)),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn only_the_same_waypoint_of_an_equal_trust_domain_can_name_a_client() {
    let ir = translate(&[]);

    for (peer, client, expected) in [
        (
            "west.lab/ns/demo/sa/waypoint",
            "west.lab/ns/shop/sa/cart",
            Some("west.lab/ns/shop/sa/cart"),
        ),
        (
            "west.lab/ns/demo/sa/waypoint",
            "east.lab/ns/shop/sa/cart",
            None,
        ),
        (
            "west.lab/ns/shop/sa/waypoint",
            "west.lab/ns/demo/sa/db",
            Some("west.lab/ns/shop/sa/waypoint"),
        ),
        (
            "south.lab/ns/demo/sa/waypoint",
            "south.lab/ns/demo/sa/db",
            Some("south.lab/ns/demo/sa/waypoint"),
        ),
        (
            "east.lab/ns/demo/sa/db",
            "east.lab/ns/demo/sa/admin",
            Some("east.lab/ns/demo/sa/db"),
        ),
    ] {
        assert_eq!(
            seen(&ir, "web", peer, client).as_deref(),
            expected,
            "{peer} for {client}"
        );
    }
}
