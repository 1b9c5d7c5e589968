//! Clients without a certificate have a deadline and a separate limit. They share one address with
//! all other clients, as behind kube-proxy.

pub(crate) mod peers;

use agent_data_plane::machine::AGENT_NAME;
use east_west_gateway_gateway::config::{Config, Limits};
use east_west_gateway_gateway::proxy_state::ProxyState;
use east_west_gateway_route::RefusalReason;
use federation_testkit::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use self::peers::{Stranger, connect_from, dribble, hello, read_until_closed};
use crate::backends::{self, Backend};
use crate::clients::TestClient;
use crate::fixture::{DEADLINE, TestPki, port, route};
use crate::relays::fixture::{Relay, name_in_west};
use crate::relays::is_echoed;
use crate::sessions::{Running, start};

const CLIENT: &str = "spiffe://east.lab/ns/demo/sa/client";
const TERMINATED: &str = "outbound_.80_._.plain.demo.svc.clusterset.local";
const END_TO_END: &str = "outbound_.80_._.meshed.demo.svc.clusterset.local";

/// No timeout makes room during a test.
fn small_limits() -> Limits {
    Limits {
        max_connections: 9,
        max_handshakes: 8,
        service_connections: Some(9),
        hello_seconds: 600,
        handshake_seconds: 600,
        ..Limits::default()
    }
}

/// Nothing tells a silent client that it is accepted. A late thread could otherwise accept a whole
/// limit of them after the next client, which would then be the oldest.
async fn wait_until_accepted(proxy: &ProxyState, silent_clients: usize) {
    let excess = silent_clients - small_limits().max_handshakes;
    let evictions = || proxy.metrics.refusals(RefusalReason::TooManyHandshakes);
    eventually(DEADLINE, async || evictions() >= excess as u64)
        .await
        .unwrap();
}

/// The TLS server has no handshake timeout. It also stands for the agent of machines.
async fn west(pki: &TestPki, limits: Limits) -> (Running, [Backend; 2]) {
    let plain = backends::echo().await;
    let meshed = backends::tls_echo(
        pki.identity("spiffe://west.lab/ns/demo/sa/echo"),
        pki.shared_bundles(),
    )
    .await;
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/plain", 80),
        route(&["*"], false, &[plain.address]),
    );
    config.ingress.insert(
        port("demo/meshed", 80),
        route(&["*"], true, &[meshed.address]),
    );

    let machine_agent = Some(meshed.address.to_string());
    (
        start(pki, &config, |settings| Config {
            limits,
            machine_agent,
            ..settings
        })
        .await,
        [plain, meshed],
    )
}

#[tokio::test]
async fn strangers_neither_block_nor_evict_clients_with_a_certificate() {
    let pki = TestPki::new();
    let (west, _backends) = west(&pki, small_limits()).await;
    let address = west.gateway.addresses.ingress;
    let client = TestClient::new(&pki, CLIENT);
    let mut idle = client.connect(address, END_TO_END).await.unwrap();

    let proxy = &west.gateway.proxy;

    let mut strangers = Vec::new();
    let mut open = Vec::new();
    for stranger in Stranger::ALL {
        for name in [END_TO_END, TERMINATED, AGENT_NAME] {
            for _ in 0..12 {
                strangers.push(stranger.connect(&pki, address, name).await);
            }

            if matches!(stranger, Stranger::Silent) {
                wait_until_accepted(proxy, strangers.len()).await;
            }

            let mut stream = client.connect(address, name).await.unwrap();
            assert!(is_echoed(&mut stream).await, "{stranger:?} blocks {name}");
            open.push(stream);
        }
    }

    for stream in open.iter_mut().chain([&mut idle]) {
        assert!(is_echoed(stream).await);
    }
    read_until_closed(&mut strangers[0]).await;
    assert_eq!(
        [&proxy.ingress_permits, &proxy.passthrough_permits].map(|it| it.available_permits()),
        [6, 5]
    );
}

#[tokio::test]
async fn end_to_end_connections_have_a_whole_limit_of_their_own() {
    let pki = TestPki::new();
    let client = TestClient::new(&pki, CLIENT);

    for (service_connections, reason) in [
        (None, RefusalReason::TooManyConnections),
        (Some(9), RefusalReason::ServiceLimit),
    ] {
        let (west, _backends) = west(
            &pki,
            Limits {
                service_connections,
                ..small_limits()
            },
        )
        .await;
        let address = west.gateway.addresses.ingress;
        let mut open = Vec::new();
        for name in [END_TO_END; 9].into_iter().chain([TERMINATED]) {
            let mut stream = client.connect(address, name).await.unwrap();
            assert!(is_echoed(&mut stream).await);
            open.push(stream);
        }

        assert!(
            client.connect(address, END_TO_END).await.is_err(),
            "the refusal must precede the handshake"
        );
        eventually(DEADLINE, async || {
            west.gateway.proxy.metrics.refusals(reason) == 1
        })
        .await
        .unwrap();
    }
}

#[tokio::test]
async fn each_handshake_has_a_deadline_although_its_server_has_none() {
    let pki = TestPki::new();
    let (west, _backends) = west(
        &pki,
        Limits {
            handshake_seconds: 3,
            ..Limits::default()
        },
    )
    .await;
    let address = west.gateway.addresses.ingress;
    let mut idle = Vec::new();
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let client = TestClient {
            versions: vec![version],
            ..TestClient::new(&pki, CLIENT)
        };
        let connector = tokio_rustls::TlsConnector::from(client.versioned_config());
        let stream = TcpStream::connect(address).await.unwrap();

        idle.push(
            connector
                .connect(END_TO_END.try_into().unwrap(), stream)
                .await
                .unwrap(),
        );
    }

    let _half_open = Stranger::Rejected.connect(&pki, address, END_TO_END).await;
    let stall = async |name| {
        let mut silent = Stranger::OnlyHello.connect(&pki, address, name).await;
        timeout(
            DEADLINE,
            dribble(Stranger::OnlyHello.connect(&pki, address, name).await),
        )
        .await
        .unwrap();
        read_until_closed(&mut silent).await;
    };
    tokio::join!(stall(END_TO_END), stall(TERMINATED), stall(AGENT_NAME));

    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"slow_handshake\"} 6")
        .await;
    west.gateway
        .wait_for_metric("isthmus_gateway_connections_active{direction=\"ingress\"} 2")
        .await;
    for stream in &mut idle {
        assert!(is_echoed(stream).await);
    }
}

#[tokio::test]
async fn relay_counts_only_accepted_clients_for_each_source() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let relay = Relay::start(
        &pki,
        backend.address,
        1,
        Limits {
            relay_connections: 1,
            ..small_limits()
        },
    )
    .await;
    let address = relay.south.gateways[0].addresses.ingress;
    let name = name_in_west();
    let mut strangers = Vec::new();
    for stranger in Stranger::ALL {
        for _ in 0..12 {
            strangers.push(stranger.connect(&pki, address, &name).await);
        }
        if matches!(stranger, Stranger::Silent) {
            wait_until_accepted(&relay.south.gateways[0].proxy, strangers.len()).await;
        }
    }

    let client = TestClient::new(&pki, CLIENT);
    let mut open = Vec::new();
    for host in [1, 2] {
        let mut stream = client
            .handshake(connect_from(host, address).await, &name)
            .await
            .unwrap();
        assert!(is_echoed(&mut stream).await);

        open.push(stream);
        assert!(
            client
                .handshake(connect_from(host, address).await, &name)
                .await
                .is_err()
        );
    }
    relay.south.gateways[0]
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"relay_limit\"} 2")
        .await;
}

/// Without `STRICT`, a proxy passes a connection to its application if it does not recognize the
/// ClientHello.
#[tokio::test]
async fn stranger_cannot_talk_to_an_endpoint_that_does_not_respond_with_tls() {
    let pki = TestPki::new();
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/meshed", 80),
        route(&["*"], true, &[application.local_addr().unwrap()]),
    );
    let west = start(&pki, &config, |settings| settings).await;
    let hello = hello(&pki, END_TO_END);

    let mut pipelining = TcpStream::connect(west.gateway.addresses.ingress)
        .await
        .unwrap();
    pipelining
        .write_all(&[&hello[..], b"\r\nPING\r\n"].concat())
        .await
        .unwrap();
    read_until_closed(&mut pipelining).await;

    let mut capitalized = hello.clone();
    capitalized[hello
        .windows(9)
        .position(|word| word == b"outbound_")
        .unwrap()] = b'O';
    let mut misspelling = TcpStream::connect(west.gateway.addresses.ingress)
        .await
        .unwrap();
    misspelling.write_all(&capitalized).await.unwrap();
    assert_eq!(
        misspelling.read_u8().await.unwrap(),
        22,
        "the gateway itself must respond"
    );

    for is_client_first in [true, false] {
        let mut client = TcpStream::connect(west.gateway.addresses.ingress)
            .await
            .unwrap();
        client.write_all(&hello).await.unwrap();
        let (mut server, _) = timeout(DEADLINE, application.accept())
            .await
            .unwrap()
            .unwrap();
        server.read_exact(&mut vec![0; hello.len()]).await.unwrap();

        let [sender, receiver] = if is_client_first {
            [&mut client, &mut server]
        } else {
            [&mut server, &mut client]
        };
        sender.write_all(b"\r\nPING\r\n").await.unwrap();
        assert_eq!(read_until_closed(receiver).await, b"");
    }
}

#[tokio::test]
async fn session_limits_the_headers_of_a_member() {
    let pki = TestPki::new();
    let (west, _backends) = west(&pki, Limits::default()).await;
    let client = TestClient {
        alpn: vec!["isthmus/3", "istio"],
        ..TestClient::new(&pki, CLIENT)
    };

    for (bytes, is_served) in [(100, true), (100_000, false)] {
        let stream = client
            .connect(west.gateway.addresses.ingress, TERMINATED)
            .await
            .unwrap();
        let (mut requests, session) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(session);

        let request = http::Request::connect("plain.demo.svc.clusterset.local:80")
            .header("baggage", "x".repeat(bytes));
        let (response, _body) = requests
            .send_request(request.body(()).unwrap(), false)
            .unwrap();
        assert_eq!(
            response
                .await
                .is_ok_and(|response| response.status().is_success()),
            is_served
        );
    }
}
