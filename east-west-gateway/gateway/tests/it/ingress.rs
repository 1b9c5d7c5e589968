//! Ingress: authorized connections from other clusters.

use std::time::Duration;

use east_west_gateway_gateway::metrics::Direction;
use federation_testkit::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backends;
use crate::clients::{TestClient, exchange, send_and_read};
use crate::fake_agent::FakeAgent;
use crate::fixture::{DEADLINE, TestGateway, TestPki, port, route};

const EAST: &str = "spiffe://east.lab/isthmus/gateway";

#[tokio::test]
async fn gateway_terminates_mtls_for_http_service() {
    let pki = TestPki::new();
    let backend = backends::http("west").await;
    let echo = port("demo/echo", 8080);
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo.clone(), route(&["east"], false, &[backend.address]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    for (alpn, write_size) in [("istio", usize::MAX), ("istio-http/1.1", 1)] {
        let client = TestClient {
            alpn: vec![alpn],
            write_size,
            ..TestClient::new(&pki, EAST)
        };

        let mut stream = client
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(alpn.as_bytes()));

        let request = "POST /path HTTP/1.1\r\nhost: echo\r\nconnection: close\r\ncontent-length: 3\r\n\r\nabc";
        let answer = exchange(&mut stream, request).await.unwrap();
        assert!(
            answer.ends_with("west received /path and 3 bytes"),
            "{answer}"
        );
    }
    gateway
        .wait_for_metric(
            "isthmus_gateway_connections_total{direction=\"ingress\",mode=\"terminate\"} 2",
        )
        .await;
    gateway
        .wait_for_metric("isthmus_gateway_connections_active{direction=\"ingress\"} 0")
        .await;
    gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"finished\"} 2")
        .await;
    gateway.stop(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn end_to_end_service_terminates_its_own_tls() {
    let pki = TestPki::new();
    let pod = pki.identity("spiffe://west.lab/ns/demo/sa/echo");
    let backend = backends::tls_after_end("pod", pod, pki.shared_bundles()).await;
    let echo = port("demo/echo", 443);
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo.clone(), route(&["*"], true, &[backend.address]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    for write_size in [usize::MAX, 1] {
        let client = TestClient {
            write_size,
            ..TestClient::new(&pki, "spiffe://east.lab/ns/demo/sa/client")
        };
        let mut stream = client
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap();

        let certificates = stream.get_ref().1.peer_certificates().unwrap();
        let id = federation_trust::verify::peer_id(certificates).unwrap();
        assert_eq!(id.to_string(), "spiffe://west.lab/ns/demo/sa/echo");
        assert_eq!(
            send_and_read(&mut stream, "over the strait").await.unwrap(),
            "pod:over the strait"
        );
    }
    gateway
        .wait_for_metric(
            "isthmus_gateway_connections_total{direction=\"ingress\",mode=\"relay\"} 2",
        )
        .await;
}

#[tokio::test]
async fn half_close_and_large_transfer_work() {
    let pki = TestPki::new();
    let backend = backends::after_end("end").await;
    let pod = pki.identity("spiffe://west.lab/ns/demo/sa/echo");
    let tls_backend = backends::tls_after_end("end", pod, pki.shared_bundles()).await;
    let mut config = pki.config("west");
    let gateway_mode = port("demo/a", 80);
    let end_to_end = port("demo/b", 80);
    config.ingress.insert(
        gateway_mode.clone(),
        route(&["*"], false, &[backend.address]),
    );
    config.ingress.insert(
        end_to_end.clone(),
        route(&["*"], true, &[tls_backend.address]),
    );
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    let text = "0123456789abcdef".repeat(64 * 1024);
    for name in [gateway_mode.sni(), end_to_end.sni()] {
        let client = TestClient::new(&pki, EAST);
        let mut stream = client
            .connect(gateway.addresses.ingress, &name)
            .await
            .unwrap();

        // The backend responds only after the end of the client's data.
        let answer = send_and_read(&mut stream, &text).await.unwrap();
        assert_eq!(answer.len(), text.len() + 4, "{name}");
        assert!(
            answer == format!("end:{text}"),
            "{name}: bytes were changed"
        );
    }
}

#[tokio::test]
async fn unreachable_endpoint_is_skipped() {
    let pki = TestPki::new();
    let reachable = backends::after_end("alive").await;
    let unreachable = backends::after_end("dead").await.stop().await;
    let echo = port("demo/echo", 80);
    let mut config = pki.config("west");
    config.ingress.insert(
        echo.clone(),
        route(&["*"], false, &[unreachable, reachable.address]),
    );
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    // The order is random. The chance that no connection tries the unreachable endpoint first is
    // one in a million.
    for _ in 0..20 {
        let mut stream = TestClient::new(&pki, EAST)
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap();
        assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "alive:x");
    }
    assert!(gateway.proxy.metrics.dial_failures.get() > 0);

    config
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[unreachable]));
    agent.send_config("v2", &config);
    gateway.wait_applied("v2").await;
    let call = async || {
        TestClient::new(&pki, EAST)
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap()
    };
    let request = "POST / HTTP/1.1\r\nhost: echo\r\ncontent-length: 3\r\n\r\nabc";
    let answer = exchange(&mut call().await, request).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    assert!(
        answer.contains("\r\nisthmus-unreached: unreachable\r\n"),
        "{answer}"
    );
    // An HTTP/2 client learns that no request was processed.
    let (sender, connection) = h2::client::handshake(call().await).await.unwrap();
    let request = http::Request::post("http://echo/").body(()).unwrap();
    let (answer, _body) = sender
        .ready()
        .await
        .unwrap()
        .send_request(request, false)
        .unwrap();
    let (answer, _closed) = tokio::join!(answer, connection);
    let error = answer.unwrap_err();
    assert!(error.is_go_away() && error.is_remote(), "{error:?}");
    assert_eq!(error.reason(), Some(h2::Reason::NO_ERROR));
    // Other protocols have no response that the gateway could send.
    assert_eq!(send_and_read(&mut call().await, "hello").await.unwrap(), "");
    gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"unreachable\"} 3")
        .await;
}

#[tokio::test]
async fn connection_is_closed_when_no_longer_allowed() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let echo = port("demo/echo", 80);
    let mut exported = pki.config("west");
    exported
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[backend.address]));
    let agent = FakeAgent::start(&pki, "v0", &exported).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    let mut narrowed = exported.clone();
    narrowed
        .ingress
        .insert(echo.clone(), route(&["south"], false, &[backend.address]));
    let mut unexported = exported.clone();
    unexported.ingress.clear();
    let mut withdrawn = exported.clone();
    withdrawn.trust.bundles.remove(&"east.lab".parse().unwrap());
    let mut left = exported.clone();
    left.trust
        .cluster_domains
        .remove(&"east.lab".parse().unwrap());
    let mut unready = exported.clone();
    unready
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[]));

    let changes = [
        ("no_longer_allowed", narrowed),
        ("unexported", unexported),
        ("trust_withdrawn", withdrawn),
        ("caller_left", left),
    ];
    for (version, (reason, change)) in (1..).zip(changes) {
        agent.send_config(&format!("before-{version}"), &exported);
        gateway.wait_applied(&format!("before-{version}")).await;
        let mut stream = TestClient::new(&pki, EAST)
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap();
        let mut answer = [0; 4];
        stream.write_all(b"ping").await.unwrap();
        stream.flush().await.unwrap();
        stream.read_exact(&mut answer).await.unwrap();

        // Connections to endpoints that are no longer ready stay open.
        agent.send_config(&format!("unready-{version}"), &unready);
        gateway.wait_applied(&format!("unready-{version}")).await;
        stream.write_all(b"ping").await.unwrap();
        stream.flush().await.unwrap();
        stream.read_exact(&mut answer).await.unwrap();

        agent.send_config(&format!("after-{version}"), &change);
        let outcome = tokio::time::timeout(DEADLINE, stream.read_exact(&mut answer))
            .await
            .unwrap();
        assert!(outcome.is_err(), "{reason}");
        gateway
            .wait_for_metric(&format!(
                "isthmus_gateway_ended_total{{reason=\"{reason}\"}} 1"
            ))
            .await;
    }
}

#[tokio::test]
async fn drain_waits_for_connections_until_deadline() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let echo = port("demo/echo", 80);
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[backend.address]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    let address = gateway.addresses.ingress;
    let proxy = gateway.proxy.clone();

    let mut finishing = TestClient::new(&pki, EAST)
        .connect(address, &echo.sni())
        .await
        .unwrap();
    let mut idle = TestClient::new(&pki, EAST)
        .connect(address, &echo.sni())
        .await
        .unwrap();
    let mut answer = [0; 4];
    for stream in [&mut finishing, &mut idle] {
        stream.write_all(b"ping").await.unwrap();
        stream.flush().await.unwrap();
        stream.read_exact(&mut answer).await.unwrap();
    }
    let stopping = tokio::spawn(gateway.stop(Duration::from_secs(3)));
    let closed = async || tokio::net::TcpStream::connect(address).await.is_err();
    eventually(DEADLINE, closed).await.unwrap();
    // The listener is closed, but open connections continue.
    assert_eq!(send_and_read(&mut finishing, "more").await.unwrap(), "more");
    eventually(DEADLINE, async || {
        proxy.tracker.count(Direction::Ingress) == 1
    })
    .await
    .unwrap();
    let outcome = tokio::time::timeout(DEADLINE, idle.read_exact(&mut answer))
        .await
        .unwrap();
    assert!(outcome.is_err());
    drop(proxy);
    stopping.await.unwrap();
}

#[tokio::test]
async fn connections_above_limit_are_refused() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let echo = port("demo/echo", 80);
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[backend.address]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let limits = east_west_gateway_gateway::config::Limits {
        max_connections: 1,
        ..Default::default()
    };
    let gateway = TestGateway::start_with(&agent.address, directory.path(), limits).await;
    gateway.ready().await;

    let mut first = TestClient::new(&pki, EAST)
        .connect(gateway.addresses.ingress, &echo.sni())
        .await
        .unwrap();
    eventually(DEADLINE, async || {
        gateway.proxy.ingress_permits.available_permits() == 0
    })
    .await
    .unwrap();
    let second = TestClient::new(&pki, EAST)
        .connect(gateway.addresses.ingress, &echo.sni())
        .await;
    assert!(second.is_err());
    gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"too_many_connections\"} 1")
        .await;
    assert_eq!(send_and_read(&mut first, "x").await.unwrap(), "west:x");
    eventually(DEADLINE, async || {
        TestClient::new(&pki, EAST)
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .is_ok()
    })
    .await
    .unwrap();
}
