//! Connections between gateways in sessions.

use std::time::Duration;

use east_west_gateway_gateway::config::{Config, Limits};
use federation_testkit::eventually;
use futures::future::join_all;
use http::{Request, StatusCode};
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backends::{self, Backend};
use crate::clients::{TestClient, send_and_read};
use crate::fake_agent::FakeAgent;
use crate::fixture::{
    DEADLINE, TestGateway, TestPki, gateway_config, outbound, port, route, through_gateway,
};
use federation_testkit::addresses::unused_address;

const GATEWAY: &str = "spiffe://east.lab/isthmus/gateway";

/// A gateway with its agent.
pub(crate) struct Running {
    pub(crate) gateway: TestGateway,
    pub(crate) agent: FakeAgent,
    pub(crate) directory: tempfile::TempDir,
}

pub(crate) async fn start(
    pki: &TestPki,
    config: &agent_data_plane::GatewayConfig,
    settings: impl FnOnce(Config) -> Config,
) -> Running {
    let agent = FakeAgent::start(pki, "v1", config).await;
    let directory = tempfile::tempdir().unwrap();
    let settings = settings(gateway_config(&agent.address, directory.path()));
    let gateway = TestGateway::start_with_config(&settings).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    Running {
        gateway,
        agent,
        directory,
    }
}

/// The gateway of west, which exports `demo/echo:80`.
pub(crate) async fn west(
    pki: &TestPki,
    backend: &Backend,
    settings: impl FnOnce(Config) -> Config,
) -> Running {
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );
    start(pki, &config, settings).await
}

/// The gateway of east, whose clients reach that service at the returned address.
pub(crate) async fn east(
    pki: &TestPki,
    gateway: std::net::SocketAddr,
) -> (Running, (std::net::IpAddr, u16)) {
    let vip = unused_address();
    let port_of_east = 18_080;
    let target = through_gateway(gateway, "west", &port("demo/echo", 80));
    let mut config = pki.config("east");
    config.egress.insert(
        port("demo/echo", port_of_east),
        outbound(vip, vec![vec![target]]),
    );

    (
        start(pki, &config, |settings| settings).await,
        (vip, port_of_east),
    )
}

#[tokio::test]
async fn each_connection_of_a_session_is_counted_and_authorized() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let west = west(&pki, &backend, |settings| settings).await;
    let (_east, address) = east(&pki, west.gateway.addresses.ingress).await;

    let connect = async || {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"ping").await.unwrap();
        stream.read_exact(&mut [0; 4]).await.unwrap();
        stream
    };

    let open = join_all((0..8).map(|_| connect())).await;
    let used = || {
        Limits::default().max_connections - west.gateway.proxy.ingress_permits.available_permits()
    };

    // The session of a gateway has a limit of its own.
    eventually(DEADLINE, async || used() == 8).await.unwrap();

    // A revoked gateway loses its open connections, and cannot open others in the session.
    let mut revoked = pki.config("west");
    revoked.ingress.insert(
        port("demo/echo", 80),
        route(&["south"], false, &[backend.address]),
    );
    west.agent.send_config("v2", &revoked);
    west.gateway.wait_applied("v2").await;

    for mut stream in open {
        assert!(stream.read_exact(&mut [0; 4]).await.is_err());
    }

    let mut refused = TcpStream::connect(address).await.unwrap();
    assert!(send_and_read(&mut refused, "x").await.is_err());

    eventually(DEADLINE, async || used() == 0).await.unwrap();
    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"not_exported_to_caller\"} 1")
        .await;
}

#[tokio::test]
async fn gateway_sends_no_data_to_a_gateway_without_sessions() {
    let pki = TestPki::new();
    let identity = pki.identity("spiffe://west.lab/isthmus/gateway");
    let other = backends::tls_after_end("other", identity, pki.shared_bundles()).await;
    let (_east, address) = east(&pki, other.address).await;

    let mut stream = TcpStream::connect(address).await.unwrap();
    assert!(send_and_read(&mut stream, "x").await.is_err());
}

/// Random transfers in both directions, while other connections open and close.
#[tokio::test]
async fn transfers_are_complete_while_connections_come_and_go() {
    let count: u64 = std::env::var("ISTHMUS_TRANSFERS").map_or(200, |count| count.parse().unwrap());
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let west = west(&pki, &backend, |settings| settings).await;
    let (_east, address) = east(&pki, west.gateway.addresses.ingress).await;

    let transfer = async |seed| {
        let mut random = StdRng::seed_from_u64(seed);
        let mut data = vec![0; random.random_range(1..200_000)];
        random.fill_bytes(&mut data);

        let (mut read, mut write) = TcpStream::connect(address).await.unwrap().into_split();
        let sent = data.clone();
        let mut received = Vec::new();
        let send = async {
            write.write_all(&sent).await.unwrap();
            write.shutdown().await.unwrap();
        };

        let ((), result) = tokio::join!(send, read.read_to_end(&mut received));
        result.unwrap();
        assert!(
            received == data,
            "transfer {seed} was changed: {} of {} bytes",
            received.len(),
            data.len()
        );
    };

    let worker = async |worker| {
        for seed in (worker..count).step_by(16) {
            transfer(seed).await;
            drop(TcpStream::connect(address).await.unwrap());
        }
    };
    join_all((0..16).map(worker)).await;
}

#[tokio::test]
async fn hbone_clients_open_connections_by_name() {
    let pki = TestPki::new();
    let backend = backends::after_end("pod").await;
    let mut config = pki.config("west");
    let mut named = route(&["*"], false, &[backend.address]);
    named.proxy_protocol = true;
    config.ingress.insert(port("demo/named", 80), named);
    config.ingress.insert(
        port("demo/secret", 80),
        route(&["south"], false, &[backend.address]),
    );
    let any = Some("127.0.0.1:0".parse().unwrap());
    let west = start(&pki, &config, |settings| Config {
        hbone_listen: any,
        ..settings
    })
    .await;

    // Only gateways connect for other clients, and can name them.
    for (id, named) in [
        ("spiffe://east.lab/ns/demo/sa/client", [127, 0, 0, 1]),
        (GATEWAY, [10, 1, 2, 3]),
    ] {
        let client = TestClient {
            alpn: vec!["h2"],
            ..TestClient::new(&pki, id)
        };

        let stream = client
            .connect(west.gateway.addresses.hbone.unwrap(), "127.0.0.1")
            .await
            .unwrap();
        let (requests, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);

        let call = async |host: &str| {
            let request = Request::connect(host)
                .header("forwarded", "for=\"10.1.2.3:4711\"")
                .body(())
                .unwrap();

            let requests = requests.clone().ready().await;
            let (response, mut send) = requests.unwrap().send_request(request, false).unwrap();
            let response = response.await.unwrap();
            if response.status() == StatusCode::OK {
                send.send_data("data".into(), true).unwrap();
            }

            let status = response.status();
            let mut body = response.into_body();
            let mut received = Vec::new();
            while let Some(data) = body.data().await {
                received.extend(data.unwrap());
            }

            (status, received)
        };

        let (status, answer) = call("named.demo.svc.clusterset.local:80").await;
        assert_eq!(status, StatusCode::OK);

        // The endpoint first received the PROXY protocol header, whose addresses begin after 16
        // bytes.
        let header = answer.strip_prefix(b"pod:").unwrap();
        assert!(header.starts_with(b"\r\n\r\n\0\r\nQUIT\n"), "{header:?}");
        assert_eq!(header[16..20], named, "{id}");
        assert!(
            header.ends_with(format!("{id}data").as_bytes()),
            "{header:?}"
        );

        for hidden in [
            "secret.demo.svc.clusterset.local:80",
            "missing.demo.svc.clusterset.local:80",
            "10.0.0.1:80",
        ] {
            assert_eq!(
                call(hidden).await,
                (StatusCode::FORBIDDEN, Vec::new()),
                "{hidden}"
            );
        }
    }
}

#[tokio::test]
async fn services_and_clusters_have_limits() {
    let pki = TestPki::new();
    let backend = backends::echo().await;

    let limits = Limits {
        service_connections: Some(3),
        cluster_connections: Some(2),
        ..Limits::default()
    };

    let west = west(&pki, &backend, |settings| Config { limits, ..settings }).await;

    let connect = async |id| {
        let name = port("demo/echo", 80).sni();
        let mut stream = TestClient::new(&pki, id)
            .connect(west.gateway.addresses.ingress, &name)
            .await
            .unwrap();
        stream.write_all(b"ping").await.unwrap();
        stream.read_exact(&mut [0; 4]).await.map(|_| stream)
    };

    let _first = (
        connect(GATEWAY).await.unwrap(),
        connect(GATEWAY).await.unwrap(),
    );
    connect(GATEWAY).await.unwrap_err();

    let south = "spiffe://south.lab/isthmus/gateway";
    let _third = connect(south).await.unwrap();
    connect(south).await.unwrap_err();

    for reason in ["cluster_limit", "service_limit"] {
        west.gateway
            .wait_for_metric(&format!(
                "isthmus_gateway_refused_total{{reason=\"{reason}\"}} 1"
            ))
            .await;
    }
}

#[tokio::test]
async fn load_balancer_names_the_client() {
    let pki = TestPki::new();
    let backend = backends::after_end("pod").await;
    let west = west(&pki, &backend, |settings| Config {
        proxy_protocol: true,
        proxy_protocol_from: vec!["127.0.0.0/8".parse().unwrap()],
        ..settings
    })
    .await;

    let address = west.gateway.addresses.ingress;
    let client = TestClient::new(&pki, GATEWAY);

    client
        .connect(address, &port("demo/echo", 80).sni())
        .await
        .map(drop)
        .unwrap_err();

    let id = GATEWAY.parse().unwrap();
    let header = east_west_gateway_gateway::proxy_header::encode(
        "10.1.2.3:4711".parse().unwrap(),
        address,
        &id,
    )
    .unwrap();

    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&header).await.unwrap();

    let mut stream = client
        .handshake(stream, &port("demo/echo", 80).sni())
        .await
        .unwrap();
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "pod:x");

    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"no_proxy_header\"} 1")
        .await;
    west.gateway.stop(Duration::from_secs(5)).await;
}
