//! Cases with generated ServiceEntries and regular expressions. They have only the resources that
//! the decoders accept.

use agent_objects::{Document, VirtualService, decode};
use agent_policy::ServiceEntry;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

const CASES: usize = 12;
/// Few values, so that the entries of a case collide with each other and with `base.yaml`.
const HOSTS: [&str; 6] = [
    "a.example.com",
    "b.example.com",
    "*.example.com",
    "10.96.0.1",
    "198.51.100.1",
    "web.demo.svc.clusterset.local",
];
const ADDRESSES: [&str; 6] = [
    "198.51.100.1",
    "198.51.100.2",
    "2001:db8::1",
    "10.96.0.1",
    "10.1.0.1",
    "198.51.100.0/24",
];
/// Parts of regular expressions, most of which Rust and RE2 treat differently.
const SYNTAX: &str = r"a . / | ( ) (?: (?i) (?x) (?u) (?R) (?-s: (?P<n> (?<a.b> * + ? *? {2} {40} {1000} {1001} {3,} {0,1024} [a-z] [^/] [[:alpha:]]
    [a&&b] [a--b] [a[b]] [\d-z] [\pL] [\u0041] \d \W \b \z \/ \x41 \x{100} \u0041 \U00000041 \pL \pl \p{Greek} \p{greek} \p{Letter} \p{sc=Greek} \P{Lu} ^ $ é";

/// The same cases in each run.
pub(super) fn cases() -> Vec<(String, Vec<Value>)> {
    let mut runner = TestRunner::deterministic();

    let case = (vec(service_entry(), 12), vec(pattern(), 400));
    let generate = |index| {
        let (entries, patterns) = case.new_tree(&mut runner).unwrap().current();
        let entries = accepted::<ServiceEntry>("ServiceEntry", entries);
        let routes =
            accepted::<VirtualService>("VirtualService", patterns.iter().map(route).collect());

        assert!(
            !entries.is_empty() && routes.len() > 20,
            "{} entries, {} routes",
            entries.len(),
            routes.len()
        );

        (
            format!("generated {index}"),
            [super::resources("base"), entries, routes].concat(),
        )
    };

    (0..CASES).map(generate).collect()
}

fn accepted<K: agent_objects::Kind>(kind: &str, specs: Vec<Value>) -> Vec<Value> {
    let resources = specs.into_iter().enumerate().map(|(index, spec)| {
        let namespace = if kind == "ServiceEntry" && index % 2 == 0 { "shop" } else { "demo" };
        let metadata = json!({"name": format!("r{index}"), "namespace": namespace});
        json!({"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": metadata, "spec": spec})
    });
    resources
        .filter(|resource| decode::<K>(&Document::from_value(resource).unwrap()).is_ok())
        .collect()
}

fn service_entry() -> impl Strategy<Value = Value> {
    let port = (select(&[80, 443, 5432][..]), select(&["HTTP", "GRPC", "TLS", "TCP"][..])).prop_map(
        |(number, protocol)| json!({"number": number, "name": format!("p{number}"), "protocol": protocol}),
    );

    let resolution = select(&["NONE", "STATIC", "DNS"][..]);
    (subsequence(&HOSTS[..], 1..3), vec(select(&ADDRESSES[..]), 0..3), vec(port, 1..3), resolution).prop_map(
        |(hosts, addresses, ports, resolution)| {
            let endpoints = if resolution == "STATIC" { json!([{"address": "198.51.100.9"}]) } else { json!([]) };
            json!({"hosts": hosts, "addresses": addresses, "ports": ports, "resolution": resolution, "endpoints": endpoints})
        },
    )
}

fn pattern() -> impl Strategy<Value = String> {
    let parts = vec(select(SYNTAX.split_whitespace().collect::<Vec<_>>()), 1..4)
        .prop_map(|parts| parts.concat());
    let group =
        (parts.clone(), parts.clone()).prop_map(|(inner, after)| format!("({inner}){after}"));
    prop_oneof![parts, group]
}

fn route(pattern: impl AsRef<str>) -> Value {
    json!({"hosts": ["web"], "http": [{"match": [{"uri": {"regex": pattern.as_ref()}}], "route": [{"destination": {"host": "web"}}]}]})
}
