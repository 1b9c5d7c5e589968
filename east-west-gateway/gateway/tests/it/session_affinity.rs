//! Session affinity across two gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tokio::net::TcpSocket;

use crate::backends;
use crate::clients::send_and_read;
use crate::fake_agent::FakeAgent;
use crate::fixture::{TestGateway, TestPki, outbound, port, route, through_gateway};
use federation_testkit::addresses::unused_address;

/// Connects from this client address and returns the response, which names the endpoint.
async fn answered(client: [u8; 4], service: SocketAddr) -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((client, 0).into()).unwrap();
    let mut stream = socket.connect(service).await.unwrap();
    send_and_read(&mut stream, "").await.unwrap()
}

#[tokio::test]
async fn client_keeps_its_endpoint_in_another_cluster_while_pods_are_added() {
    let pki = TestPki::new();
    let pods = [
        backends::after_end("a").await,
        backends::after_end("b").await,
        backends::after_end("c").await,
    ];
    let mut west_config = pki.config("west");
    let mut exported = route(&["*"], false, &pods.each_ref().map(|pod| pod.address));
    exported.sticky = true;
    exported.affinity_seconds = std::num::NonZeroU32::new(3_600);
    west_config
        .ingress
        .insert(port("demo/echo", 80), exported.clone());
    let west_agent = FakeAgent::start(&pki, "v1", &west_config).await;
    let directory = tempfile::tempdir().unwrap();
    let west = TestGateway::start(&west_agent.address, &directory.path().join("west")).await;
    west.ready().await;

    let vip = unused_address();
    let listen = 18_095;
    let mut config = pki.config("east");
    let target = through_gateway(west.addresses.ingress, "west", &port("demo/echo", 80));
    let mut imported = outbound(vip, vec![vec![target]]);
    imported.sticky = true;
    config.egress.insert(port("demo/echo", listen), imported);
    let east_agent = FakeAgent::start(&pki, "v1", &config).await;
    let east = TestGateway::start(&east_agent.address, &directory.path().join("east")).await;
    east.ready().await;
    east.wait_applied("v1").await;

    let mut all = BTreeMap::new();
    for last in 1..=16 {
        let client = [127, 0, 9, last];
        let first = answered(client, (vip, listen).into()).await;

        for _ in 0..4 {
            assert_eq!(
                answered(client, (vip, listen).into()).await,
                first,
                "{client:?}"
            );
        }

        all.insert(client, first);
    }
    let used: BTreeSet<_> = all.values().collect();
    assert!(used.len() > 1, "all clients have the same endpoint");

    let mut added = Vec::new();
    for name in ["d", "e", "f", "g", "h"] {
        added.push(backends::after_end(name).await);
    }
    std::sync::Arc::make_mut(&mut exported.endpoints).extend(added.iter().map(|pod| pod.address));
    west_config.ingress.insert(port("demo/echo", 80), exported);
    west_agent.send_config("v2", &west_config);
    west.wait_applied("v2").await;

    for (client, first) in all {
        assert_eq!(
            answered(client, (vip, listen).into()).await,
            first,
            "{client:?} after the scale-up"
        );
    }
}
