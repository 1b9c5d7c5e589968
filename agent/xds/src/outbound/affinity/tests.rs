use std::collections::BTreeSet;
use std::ops::Range;

use agent_data_plane::Via;
use agent_ir::{Backend, Endpoint, PortEndpoints};
use agent_policy::{ClusterDomain, Domain, TrafficPolicy};
use federation_model::AppProtocol;
use federation_model::testing::parse;

use super::*;

fn id() -> BackendId {
    BackendId {
        domain: Domain::Cluster,
        port: parse("demo/web:80"),
        subset: None,
        address: Some(parse("10.96.0.1")),
        entry_namespace: None,
        cluster_domain: ClusterDomain::default(),
    }
}

/// The port, with the endpoints whose addresses end in these numbers.
fn port(pods: Range<u8>) -> Vec<Arc<StickyPort>> {
    let endpoints =
        pods.map(|it| Endpoint::new(([10, 1, 0, it], 80).into(), parse("east"), Via::Plain));
    let port = PortEndpoints::new(AppProtocol::Http, endpoints.collect());
    let backend = Backend::new(id(), port, TrafficPolicy::default());
    vec![StickyPort::new(backend.into(), None).into()]
}

fn called() -> [CalledPort; 1] {
    let BackendId { domain, port, .. } = id();
    [CalledPort { domain, port }]
}

fn clients() -> Vec<Sessions> {
    let names = (0..40).map(|number| format!("demo/client-{number}"));
    names
        .map(|it| Sessions::new(ClientKey::of_name(&it)))
        .collect()
}

/// The number of endpoints that the clients use.
fn spread(clients: &[Sessions]) -> usize {
    BTreeSet::from_iter(clients.iter().map(|it| it.by_backend[&id()].current)).len()
}

#[test]
fn client_keeps_its_endpoint_until_the_timeout() {
    let start = Instant::now();
    let mut clients = clients();
    for client in &mut clients {
        client.assignments(port(0..1));
        // The first call is reported only after the new pods.
        client.assignments(port(0..4));
        client.record_calls(&called(), start);
        assert!(!client.record_calls(&[], start + DEFAULT_TIMEOUT / 2));
    }
    assert_eq!(spread(&clients), 1);

    for client in &mut clients {
        assert!(client.record_calls(&[], start + DEFAULT_TIMEOUT));
    }
    assert_eq!(spread(&clients), 4);
}

#[test]
fn idle_clients_do_not_stay_on_the_first_pod() {
    let mut clients = clients();
    for client in &mut clients {
        client.assignments(port(0..1));
        client.assignments(port(0..4));
        client.record_calls(&[], Instant::now());
    }
    assert_eq!(spread(&clients), 4);
}

#[test]
fn clients_of_a_removed_endpoint_spread_over_the_others() {
    let mut clients = clients();
    for client in &mut clients {
        client.assignments(port(0..1));
        client.record_calls(&called(), Instant::now());
        client.assignments(port(1..4));
    }
    assert_eq!(spread(&clients), 3);
}

#[test]
fn next_agent_continues_the_sessions() {
    let now = Instant::now();
    for (mut first, mut next) in clients().into_iter().zip(clients()) {
        first.assignments(port(0..1));
        first.record_calls(&called(), now);
        let sent = first.assignments(port(0..4));
        let held = Vec::from_iter(sent.iter().map(|(name, it)| (name.as_str(), &*it.version)));

        next.assignments(port(0..4));
        assert!(next.restore(&held, now));
        next.record_calls(&[], now);
        assert_eq!(next.assignments(port(0..4)), sent);
    }
}
