//! Reverse sessions, and what a relay can and cannot do.

pub(crate) mod fixture;

use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::{GatewayConfig, ReverseCluster};
use east_west_gateway_gateway::config::Limits;
use east_west_gateway_route::RefusalReason;
use federation_model::endpoint_list::stable_hash;
use federation_model::testing::parse;
use federation_testkit::eventually;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use self::fixture::{Cluster, Relay, echo, importer, name_in_west};
use crate::backends;
use crate::balancer::Balancer;
use crate::clients::{TestClient, send_and_read};
use crate::drains::drain;
use crate::fixture::{DEADLINE, TestPki, outbound, route, through_gateway};
use federation_testkit::addresses::unused_address;

const CLIENT: &str = "spiffe://east.lab/ns/demo/sa/client";

async fn call(address: SocketAddr, text: &str) -> std::io::Result<String> {
    send_and_read(&mut TcpStream::connect(address).await?, text).await
}

pub(crate) async fn is_echoed(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    let exchange = async {
        stream.write_all(b"x").await?;
        stream.flush().await?;
        stream.read_u8().await
    };
    timeout(DEADLINE, exchange).await.unwrap().is_ok()
}

#[tokio::test]
async fn each_replica_of_a_relay_forwards_without_seeing_plaintext() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let relay = Relay::start(&pki, backend.address, 2, Limits::default()).await;
    let (_east, import) = importer(&pki, &[relay.public.address]).await;
    assert_eq!(call(import, "top secret").await.unwrap(), "west:top secret");

    for replica in &relay.south.gateways {
        let mut stream = TestClient::new(&pki, CLIENT)
            .connect(replica.addresses.ingress, &name_in_west())
            .await
            .unwrap();
        assert_eq!(
            send_and_read(&mut stream, "top secret").await.unwrap(),
            "west:top secret"
        );

        assert!(
            replica
                .proxy
                .metrics
                .forwarded_bytes(&parse("west"))
                .to_client
                .get()
                > 0
        );
    }

    for link in [&relay.public, &relay.nat] {
        let recorded = link.recorded.lock().unwrap();
        let contains = |text: &str| {
            recorded
                .windows(text.len())
                .any(|window| window == text.as_bytes())
        };
        assert!(recorded.len() > 1_000 && !contains("top secret") && !contains("east.lab"));
    }
}

#[tokio::test]
async fn exporter_authorizes_the_client_and_not_the_relay() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let mut relay = Relay::start(&pki, backend.address, 1, Limits::default()).await;
    let only_south = route(&["south"], false, &[backend.address]);

    relay
        .west
        .change("v1", |config| {
            config.ingress.insert(echo(), only_south);
        })
        .await;

    let seen = TestClient::new(&pki, CLIENT)
        .observe(relay.public.address, &name_in_west())
        .await;
    assert!(seen.failure().contains("AccessDenied"), "{seen:?}");

    relay.west.gateways[0]
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"not_exported_to_caller\"} 1")
        .await;
}

#[tokio::test]
async fn client_detects_a_relay_that_sends_it_to_the_wrong_cluster() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let relay = Relay::start(&pki, backend.address, 1, Limits::default()).await;
    // One leads to an honest gateway with the same service. The other responds itself, with a valid
    // certificate of its cluster.
    let mut config = pki.config("east");
    let other = backends::after_end("other").await;
    config
        .ingress
        .insert(echo(), route(&["*"], false, &[other.address]));
    let honest = Cluster::start(&pki, config, 1, Limits::default()).await;
    let misdirecting =
        Balancer::start(vec![honest.gateways[0].addresses.ingress], Duration::ZERO).await;
    let identity = pki.identity("spiffe://south.lab/isthmus/gateway");
    let impostor = backends::tls_after_end("impostor", identity, pki.shared_bundles()).await;

    let (east, import) = importer(
        &pki,
        &[misdirecting.address, impostor.address, relay.public.address],
    )
    .await;
    assert_eq!(call(import, "hello").await.unwrap(), "west:hello");
    assert!(
        honest.gateways[0]
            .proxy
            .metrics
            .refusals(RefusalReason::WrongCluster)
            > 0
    );
    let is_reported = async || {
        east.gateways[0]
            .page("/status")
            .await
            .contains("spiffe://south.lab/isthmus/gateway")
    };
    eventually(DEADLINE, is_reported).await.unwrap();
}

#[tokio::test]
async fn new_connections_work_after_the_nat_has_lost_its_state() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let relay = Relay::start(&pki, backend.address, 1, Limits::default()).await;
    let (_east, import) = importer(&pki, &[relay.public.address]).await;
    assert_eq!(call(import, "before").await.unwrap(), "west:before");
    let lost = relay.nat.accepted();
    relay.nat.freeze(move |number| number < lost);
    assert_eq!(call(import, "after").await.unwrap(), "west:after");
}

#[tokio::test]
async fn sessions_leave_a_relay_that_drains() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let mut relay = Relay::start(&pki, backend.address, 2, Limits::default()).await;
    let addresses = [1, 0].map(|index| relay.south.gateways[index].addresses.ingress);
    let (_east, import) = importer(&pki, &addresses).await;
    let mut open = TcpStream::connect(import).await.unwrap();
    assert!(is_echoed(&mut open).await);

    let draining = relay.south.gateways.remove(1);
    let remaining = &relay.south.gateways[0];
    let forwarded = draining
        .proxy
        .metrics
        .forwarded_bytes(&parse("west"))
        .from_client;
    let _stopping = tokio::spawn(draining.stop(DEADLINE * 10));
    let has_moved = async || {
        let before = forwarded.get();
        let mut stream = TcpStream::connect(import).await.unwrap();
        stream.write_all(&[0; 8_000]).await.unwrap();
        stream.read_exact(&mut [0; 8_000]).await.unwrap();
        forwarded.get() - before < 8_000
    };
    eventually(DEADLINE, has_moved).await.unwrap();
    assert!(
        is_echoed(&mut open).await,
        "an open connection has not outlasted the start of the drain"
    );
    assert_eq!(remaining.proxy.reverse_from.counts().len(), 1);
}

#[tokio::test]
async fn relay_limits_each_cluster_and_follows_its_consent() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let mut relay = Relay::start(
        &pki,
        backend.address,
        1,
        Limits {
            relay_connections: 1,
            ..Limits::default()
        },
    )
    .await;
    let client = TestClient::new(&pki, CLIENT);
    let name = name_in_west();
    let addresses = relay.south.gateways[0].addresses;
    let mut relayed = client.connect(addresses.ingress, &name).await.unwrap();
    assert!(is_echoed(&mut relayed).await);
    assert!(client.connect(addresses.ingress, &name).await.is_err());
    let mut local = client
        .connect(addresses.internal.unwrap(), &name)
        .await
        .unwrap();

    let only_local = |config: &mut GatewayConfig| {
        config.paths.reverse_from = [ReverseCluster::entry(parse("west"), false)].into()
    };
    relay.south.change("v2", only_local).await;
    eventually(DEADLINE, async || !is_echoed(&mut relayed).await)
        .await
        .unwrap();
    assert!(is_echoed(&mut local).await);
    assert!(client.connect(addresses.ingress, &name).await.is_err());
    let proxy = std::sync::Arc::clone(&relay.south.gateways[0].proxy);

    // The client can see its refusal before the gateway has counted it.
    let reasons = [RefusalReason::RelayLimit, RefusalReason::WrongCluster];
    eventually(DEADLINE, async || {
        reasons.map(|reason| proxy.metrics.refusals(reason)) == [1, 1]
    })
    .await
    .unwrap();

    relay
        .south
        .change("v3", |config| config.paths.reverse_from.clear())
        .await;
    eventually(DEADLINE, async || proxy.reverse_from.counts().is_empty())
        .await
        .unwrap();
}

#[tokio::test]
async fn gateway_with_an_http_proxy_forwards_local_clients_only_to_its_targets() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo(), route(&["*"], false, &[backend.address]));

    let west = Cluster::start(&pki, config, 1, Limits::default()).await;
    let mut config = pki.config("east");
    config.paths.uses_http_proxy = true;

    let mut east = Cluster::start(&pki, config, 1, Limits::default()).await;
    let client = TestClient::new(&pki, CLIENT);
    let name = name_in_west();
    let internal = east.gateways[0].addresses.internal.unwrap();

    // The first address is that of the gateway itself.
    let addresses = [internal, west.gateways[0].addresses.ingress];

    let import = |config: &mut GatewayConfig| {
        config.peers = [(parse("west"), addresses.into())].into();

        config.egress.insert(
            echo(),
            outbound(
                unused_address(),
                addresses
                    .map(|at| vec![through_gateway(at, "west", &echo())])
                    .into(),
            ),
        );
    };

    east.change("v1", import).await;
    let mut stream = eventually(DEADLINE, async || {
        client.connect(internal, &name).await.ok()
    })
    .await
    .unwrap();
    assert!(is_echoed(&mut stream).await);

    east.gateways[0]
        .wait_for_metric(
            "isthmus_gateway_connections_total{direction=\"ingress\",mode=\"forward\"} 1",
        )
        .await;
}

#[tokio::test]
async fn silent_client_does_not_keep_its_connection() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let relay = Relay::start(
        &pki,
        backend.address,
        2,
        Limits {
            handshake_seconds: 1,
            ..Limits::default()
        },
    )
    .await;

    let other = stable_hash(&[&relay.south.gateways[1]
        .addresses
        .internal
        .unwrap()
        .to_string()]);

    let mut silent = TcpStream::connect(relay.south.gateways[0].addresses.ingress)
        .await
        .unwrap();

    silent
        .write_all(format!("ISTHMUS1{other:016x}{:032x}0", 1).as_bytes())
        .await
        .unwrap();
    relay.south.gateways[0]
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"idle\"} 1")
        .await;
}

#[tokio::test]
async fn drain_of_the_exporter_closes_a_relayed_connection_and_drain_of_the_relay_does_not() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let mut relay = Relay::start(&pki, backend.address, 1, Limits::default()).await;
    let (_east, import) = importer(&pki, &[relay.public.address]).await;
    let mut stream = TcpStream::connect(import).await.unwrap();
    assert!(is_echoed(&mut stream).await);

    relay
        .south
        .change("v2", |config| drain(config, "*", true))
        .await;
    assert!(is_echoed(&mut stream).await);

    relay
        .west
        .change("v1", |config| drain(config, "*", true))
        .await;
    timeout(DEADLINE, stream.read(&mut [0]))
        .await
        .unwrap()
        .unwrap_err();

    // The reverse session, the session of east and its probes remain.
    assert_eq!(call(import, "x").await.unwrap(), "x");

    relay.west.gateways[0]
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"drained\"} 1")
        .await;
    assert!(
        !relay.south.gateways[0]
            .page("/metrics")
            .await
            .contains("reason=\"drained\"")
    );
}
