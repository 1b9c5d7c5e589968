//! What proxies say in and after a TLS handshake is compatible with the previous release.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_data_plane::endpoint_selector::EndpointSelector;
use agent_data_plane::machine::{self, AGENT_NAME, TUNNEL_NAME};
use agent_data_plane::workload_info::WorkloadInfo;
use agent_data_plane::{ClusterTag, HTTP_ALPN, HTTP_POOL_ALPN, ServicePortId, UNREACHED_HEADER};
use east_west_gateway_route::decide::{PREAMBLE_ALPN, PROXIED_ALPN, TUNNEL_ALPN};
use east_west_gateway_route::pick::{self, Choice};
use east_west_gateway_route::{ClientKey, PROBE_NAME, sni};
use federation_model::EndpointId;
use federation_model::testing::parse;
use federation_testkit::fixtures::assert_unchanged;

use crate::machine_tunnel::TunnelRequest;
use crate::preamble;

fn client_key() -> ClientKey {
    ClientKey::of(parse("10.0.0.7"))
}

fn labels() -> BTreeMap<String, String> {
    [("app", "shop"), ("version", "v2")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

#[test]
fn protocols_keep_their_names() {
    let names = [
        TUNNEL_ALPN,
        PREAMBLE_ALPN,
        HTTP_ALPN,
        PROBE_NAME,
        AGENT_NAME,
        TUNNEL_NAME,
        UNREACHED_HEADER,
    ];

    assert_unchanged("names.txt", names.join("\n") + "\n");
}

#[test]
fn relays_and_pools_keep_their_names() {
    let tagged = ClusterTag::prepend(Some(ClusterTag::of(&parse("west"))), "v2");
    let names = [HTTP_POOL_ALPN, PROXIED_ALPN, &tagged];

    assert_unchanged("relay-names.txt", names.join("\n") + "\n");
}

#[test]
fn client_keeps_its_key_and_its_endpoints() {
    let alpn = client_key().to_alpn();
    let endpoints = (1..=5)
        .map(|host| SocketAddr::from(([10, 0, 1, host], 80)))
        .collect();
    let order = pick::endpoints(&endpoints, Choice::Client(client_key()), 5);
    assert_unchanged("client-key.txt", format!("{alpn}\n{order:?}\n"));
    assert_eq!(ClientKey::from_alpn(alpn.as_bytes()), Some(client_key()));
}

#[test]
fn server_names_keep_their_format() {
    let port: ServicePortId = parse("demo/web:80");
    let any = EndpointSelector::new(
        EndpointId::of("pod-1"),
        Some(&parse("spiffe://west.lab/ns/demo/sa/web")),
    );
    let mut names = vec![port.sni(), port.subset_sni("v2")];

    for selector in [
        any.clone(),
        any.clone().within(labels().iter()),
        EndpointSelector {
            labels: None,
            ..any
        },
    ] {
        let name = port.subset_sni(&selector.to_string());
        let (read, subset) = sni::parse(&name).unwrap();
        assert_eq!(
            (&read, EndpointSelector::parse(&subset)),
            (&port, Some(selector))
        );
        names.push(name);
    }

    assert_unchanged("server-names.txt", names.join("\n") + "\n");
}

#[test]
fn workload_description_keeps_its_format() {
    let workload = WorkloadInfo::new("web", "demo", &labels());
    let cluster = parse("east");
    let description = workload.description(&cluster);
    assert_unchanged("workload-description.txt", format!("{description}\n"));
    assert_eq!(
        WorkloadInfo::identify(Some(&description), None, &BTreeMap::new()),
        (workload, Some(cluster))
    );
}

#[tokio::test]
async fn preamble_keeps_its_format() {
    let exchanges = [(Some(client_key()), true), (None, false)];
    let mut bytes = Vec::new();
    for (key, is_connected) in exchanges {
        preamble::send_key(&mut bytes, key).await.unwrap();
        preamble::send_reply(&mut bytes, is_connected)
            .await
            .unwrap();
    }

    assert_unchanged("preamble.bin", &bytes);

    let mut rest = bytes.as_slice();
    for (key, is_connected) in exchanges {
        assert_eq!(preamble::read_key(&mut rest).await.unwrap(), key);
        assert_eq!(preamble::read_reply(&mut rest).await.unwrap(), is_connected);
    }
}

#[tokio::test]
async fn machine_tunnel_keeps_its_format() {
    let requests = [("10.0.0.1:80", true), ("[fd00::1]:5432", false)].map(|(endpoint, is_tls)| {
        TunnelRequest {
            key: "sample".to_owned(),
            endpoint: parse(endpoint),
            is_tls,
        }
    });

    let mut bytes = Vec::new();
    for request in &requests {
        request.send(&mut bytes).await.unwrap();
    }

    assert_unchanged("machine-tunnel.bin", &bytes);
    assert_unchanged("machine-key-hash.txt", machine::hash("sample") + "\n");

    let mut rest = bytes.as_slice();
    for request in requests {
        assert!(TunnelRequest::read(&mut rest).await.unwrap() == request);
    }
}
