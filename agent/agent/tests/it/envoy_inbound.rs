//! A real Envoy that terminates mTLS for a workload (`EndToEnd` mode).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::{ExportedPort, ServicePortId};
use agent_harness::LocalApiServer;
use agent_testkit::clusterset::{config, port};
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{Inbound, NodeMeta};
use federation_model::SharedMap;
use federation_model::{ExportScope, Revoked};
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::{Ca, bundles, trust_domain};
use federation_testkit::http::get_on;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::Identity;
use rustls_pki_types::UnixTime;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::access::greeting::greeting_server;
use crate::support::backend::Backend;
use crate::support::peers::{mtls_connect, mtls_get, start_backend};
use crate::support::workload;

fn ok(body: &str) -> (u16, String) {
    (200, body.to_owned())
}

fn route(scope: ExportScope) -> ExportedPort {
    ExportedPort {
        scope,
        end_to_end: true,
        endpoints: Arc::default(),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}

fn inbound(service: &str, listen: SocketAddr, backend: SocketAddr) -> Inbound {
    let ServicePortId { service, port } = port(&format!("demo/{service}"), 80);
    Inbound {
        service: service.name,
        namespace: service.namespace,
        port,
        listen,
        backend,
    }
}

#[tokio::test]
async fn end_to_end_mode_allows_only_clients_in_scope() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let south = Ca::new("south");
    let other_west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east), ("west", &west), ("south", &south)]);
    let scope = ExportScope::Clusters(BTreeSet::from(["west".parse().unwrap()]));
    config.exports = SharedMap::from([(port("demo/shop", 80), route(scope))]);
    agent.config.set(config.clone());
    let backend = start_backend("shop").await;
    let address = unused_address();
    let shop = SocketAddr::new(address, 15006);
    let not_exported = SocketAddr::new(address, 15007);
    let inbound = vec![
        inbound("shop", shop, backend),
        inbound("secret", not_exported, backend),
    ];
    let meta = NodeMeta {
        outbound: Some(SocketAddr::new(address, 15001)),
        inbound,
        ..workload()
    };
    let envoy = agent
        .start_envoy(
            "server",
            XdsProtocol::Delta,
            meta,
            &["cds", "lds", "rds", "sds"],
        )
        .await;
    envoy.wait_ready(3).await;

    let sni = port("demo/shop", 80).sni();
    let trusted = bundles([&east, &west, &south]);
    let call = async |server, identity| mtls_get(server, &sni, identity, trusted.clone()).await;
    let from_west = Some((&west, "spiffe://west.lab/ns/demo/sa/client"));
    let from_east = Some((&east, "spiffe://east.lab/ns/demo/sa/client"));
    let from_south = Some((&south, "spiffe://south.lab/ns/demo/sa/client"));
    let from_other_ca = Some((&other_west, "spiffe://west.lab/ns/demo/sa/client"));
    assert_eq!(call(shop, from_west).await.unwrap(), ok("shop"));
    assert_eq!(
        call(shop, from_east).await.unwrap(),
        ok("shop"),
        "the exporting cluster itself"
    );
    assert!(call(shop, from_south).await.is_err(), "outside the scope");
    assert!(call(shop, None).await.is_err(), "no certificate");
    assert!(call(shop, from_other_ca).await.is_err(), "unknown CA");
    assert!(call(not_exported, from_west).await.is_err(), "not exported");

    config
        .exports
        .insert(port("demo/shop", 80), route(ExportScope::All));
    agent.config.set(config.clone());
    let response = eventually(DEADLINE, async || call(shop, from_south).await.ok()).await;
    assert_eq!(response.unwrap(), ok("shop"));

    // A single certificate is revoked.
    let [revoked, other] = [(); 2].map(|()| west.identity("spiffe://west.lab/ns/demo/sa/client"));
    let serial = revoked
        .verify(&trusted.load(), UnixTime::now())
        .unwrap()
        .serial;
    Arc::make_mut(&mut config.trust)
        .bundles
        .get_mut(&trust_domain("west"))
        .unwrap()
        .revoked = [Revoked::Certificate(serial)].into();
    agent.config.set(config);
    let call = async |identity: &Identity| {
        let stream = mtls_connect(shop, &sni, Some(identity.clone()), trusted.clone()).await?;
        get_on(stream, "anything", "/").await
    };
    eventually(DEADLINE, async || call(&revoked).await.is_err())
        .await
        .unwrap();
    assert_eq!(call(&other).await.unwrap(), ok("shop"));

    // Istio's proxies expect a peer that selects `istio-peer-exchange` to send metadata first.
    // Session tickets would let a client with an expired certificate connect again.
    let stream = mtls_connect(shop, &sni, Some(other), trusted.clone())
        .await
        .unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some("istio".as_bytes()));
    assert_eq!(stream.get_ref().1.tls13_tickets_received(), 0);
    envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn workload_can_have_thousands_of_connections() {
    const COUNT: usize = 1_200;

    // The soft limit of a login shell is 1,024. Envoy inherits the new limit.
    federation_kit::file_limit::raise_file_limit();

    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east)]);
    config.exports = SharedMap::from([(port("demo/shop", 80), route(ExportScope::All))]);
    agent.config.set(config);

    let listen = SocketAddr::new(unused_address(), 15006);
    let backend = Backend::start("shop").await;
    let meta = NodeMeta {
        inbound: vec![inbound("shop", listen, backend.address())],
        ..workload()
    };

    let envoy = agent
        .start_envoy("server", XdsProtocol::Delta, meta, &["cds", "lds", "sds"])
        .await;

    envoy.wait_ready(1).await;
    let identity = east.identity("spiffe://east.lab/ns/demo/sa/client");
    let trusted = bundles([&east]);
    let mut open = Vec::new();

    for _ in 0..COUNT {
        let sni = port("demo/shop", 80).sni();
        let mut stream = mtls_connect(listen, &sni, Some(identity.clone()), trusted.clone())
            .await
            .unwrap();
        // Envoy connects to the workload when it receives data.
        stream.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
        open.push(stream);
    }

    eventually(DEADLINE, async || backend.connections() == COUNT)
        .await
        .unwrap();
}

#[tokio::test]
async fn revoked_client_receives_no_greeting_without_runtime_values() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let ids =
        ["client", "revoked"].map(|account| format!("spiffe://east.lab/ns/demo/sa/{account}"));
    let mut config = config([("east", &east)]);
    config.exports = SharedMap::from([(port("demo/shop", 80), route(ExportScope::All))]);

    Arc::make_mut(&mut config.trust)
        .bundles
        .get_mut(&trust_domain("east"))
        .unwrap()
        .revoked = [Revoked::Identity(ids[1].parse().unwrap())].into();

    agent.config.set(config);
    let listen = SocketAddr::new(unused_address(), 15006);
    let meta = NodeMeta {
        inbound: vec![inbound("shop", listen, greeting_server().await)],
        ..workload()
    };

    let envoy = agent
        .start_envoy_without(
            &["layered_runtime"],
            "server",
            XdsProtocol::Delta,
            meta,
            &["lds", "sds"],
        )
        .await;

    envoy.wait_ready(1).await;

    for (id, is_greeted) in ids.iter().zip([true, false]) {
        let mut stream = mtls_connect(listen, "shop", Some(east.identity(id)), bundles([&east]))
            .await
            .unwrap();
        assert_eq!(
            within_deadline(stream.read_u8()).await.is_ok(),
            is_greeted,
            "{id}"
        );
    }
}
