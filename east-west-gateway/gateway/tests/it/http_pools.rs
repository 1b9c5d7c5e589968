//! The connection of a distant Envoy outlives the gateway's connections to the application.

use std::io::ErrorKind;

use agent_data_plane::{GatewayConfig, HTTP_POOL_ALPN, UNREACHED_HEADER};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use crate::clients::{RecordedStream, TestClient};
use crate::drains::drain;
use crate::fake_agent::FakeAgent;
use crate::fixture::{DEADLINE, TestGateway, TestPki, port, route};

const POOL: [&str; 2] = ["istio", HTTP_POOL_ALPN];
const POST: &str = "POST / HTTP/1.1\r\ncontent-length: 3\r\n\r\nabc";
const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

struct Setup {
    client: TlsStream<RecordedStream>,
    application: TcpListener,
    gateway: TestGateway,
    config: GatewayConfig,
    agent: FakeAgent,
    _directory: TempDir,
}

impl Setup {
    async fn start(alpn: &[&'static str]) -> Self {
        let pki = TestPki::new();
        let echo = port("demo/echo", 8080);
        let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = pki.config("west");
        config.ingress.insert(
            echo.clone(),
            route(&["east"], false, &[application.local_addr().unwrap()]),
        );

        let agent = FakeAgent::start(&pki, "v1", &config).await;
        let directory = tempfile::tempdir().unwrap();
        let gateway = TestGateway::start(&agent.address, directory.path()).await;
        gateway.ready().await;

        let client = TestClient {
            alpn: alpn.into(),
            ..TestClient::new(&pki, "spiffe://east.lab/ns/demo/sa/web")
        };
        let client = client
            .connect(gateway.addresses.ingress, &echo.sni())
            .await
            .unwrap();

        Self {
            client,
            application,
            gateway,
            config,
            agent,
            _directory: directory,
        }
    }

    async fn drain(&mut self, scope: &str, closes: bool) {
        drain(&mut self.config, scope, closes);
        let version = format!("{scope} {closes}");
        self.agent.send_config(&version, &self.config);
        self.gateway.wait_applied(&version).await;
    }

    /// Sends a request, which must arrive on a new connection. Returns the application's side after
    /// the response.
    async fn exchange(&mut self, response: &str) -> TcpStream {
        self.client.write_all(POST.as_bytes()).await.unwrap();
        let (mut server, _) = timeout(DEADLINE, self.application.accept())
            .await
            .unwrap()
            .unwrap();
        assert_eq!(read_all((&mut server).take(POST.len() as u64)).await, POST);

        server.write_all(response.as_bytes()).await.unwrap();
        assert_eq!(
            read_all((&mut self.client).take(response.len() as u64)).await,
            response
        );

        server
    }
}

async fn read_all(mut stream: impl AsyncRead + Unpin) -> String {
    let mut text = String::new();
    let _reset = timeout(DEADLINE, stream.read_to_string(&mut text))
        .await
        .unwrap();
    text
}

/// Returns when the gateway has closed its side too.
async fn close(mut server: TcpStream) {
    let _reset = server.shutdown().await;
    assert_eq!(read_all(server).await, "");
}

#[tokio::test]
async fn gateway_connects_again_after_an_idle_connection_has_ended() {
    let mut setup = Setup::start(&POOL).await;
    for last_words in ["", "HTTP/1.1 408 Request Timeout\r\n\r\n"] {
        let mut server = setup.exchange(OK).await;
        server.write_all(last_words.as_bytes()).await.unwrap();
        close(server).await;
    }

    // The gateway closes this one itself.
    assert_eq!(read_all(setup.exchange(OK).await).await, "");

    close(setup.exchange(OK).await).await;
    setup.client.shutdown().await.unwrap();
    setup
        .gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"finished\"} 1")
        .await;
}

#[tokio::test]
async fn client_may_retry_if_the_application_has_stopped_between_requests() {
    let mut setup = Setup::start(&POOL).await;
    close(setup.exchange(OK).await).await;
    drop(setup.application);
    setup.client.write_all(POST.as_bytes()).await.unwrap();
    assert!(read_all(setup.client).await.contains(UNREACHED_HEADER));
}

#[tokio::test]
async fn gateway_forwards_a_close_within_an_exchange_and_to_other_clients() {
    let upgraded = "HTTP/1.1 101 Switching Protocols\r\n\r\n";
    for (alpn, response) in [
        (&POOL[..], ""),
        (&POOL, &OK[..OK.len() - 1]),
        (&POOL, upgraded),
        (&["istio"], OK),
    ] {
        let mut setup = Setup::start(alpn).await;
        drop(setup.exchange(response).await);
        assert_eq!(read_all(setup.client).await, "");
    }
}

#[tokio::test]
async fn drain_of_a_zone_covers_a_kept_connection_only_while_it_uses_the_endpoint() {
    let mut setup = Setup::start(&POOL).await;
    close(setup.exchange(OK).await).await;
    setup.drain("demo/echo", false).await;
    setup.drain("zone=a", true).await;
    setup
        .agent
        .wait_for_drained(&[("demo/echo", 1), ("zone=a", 0)])
        .await;

    // The end of this response is the end of the connection.
    let _server = setup.exchange("HTTP/1.1 200 OK\r\n\r\npart").await;
    setup
        .agent
        .wait_for_drained(&[("demo/echo", 1), ("zone=a", 1)])
        .await;
    setup.drain("demo/echo", true).await;

    let end = timeout(DEADLINE, setup.client.read(&mut [0]))
        .await
        .unwrap();
    assert_eq!(end.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn drain_of_the_cluster_closes_an_idle_kept_connection() {
    let mut setup = Setup::start(&POOL).await;
    close(setup.exchange(OK).await).await;
    setup.drain("*", true).await;
    timeout(DEADLINE, setup.client.read(&mut [0]))
        .await
        .unwrap()
        .unwrap_err();
}
