//! The gateway of a drained cluster reports and closes the remaining TCP connections. The modules
//! `datagrams`, `http_pools` and `relays` test their own kinds of connections.

use std::io::ErrorKind;
use std::net::SocketAddr;

use agent_data_plane::{CompletedDrain, GatewayConfig, ServicePortId};
use east_west_gateway_data_path::tunnel::TunnelStream;
use east_west_gateway_gateway::config::Config;
use federation_model::testing::parse;
use http::Request;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::backends::{self, Backend};
use crate::clients::TestClient;
use crate::fixture::{DEADLINE, TestPki, local, outbound, port, route, through_gateway};
use crate::relays::is_echoed;
use crate::sessions::{Running, start};
use federation_testkit::addresses::unused_address;

const CLIENT: &str = "spiffe://west.lab/ns/demo/sa/client";
const PORT: u16 = 18_080;

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// Adds a completed drain. The only endpoint of a zone is 127.0.0.1.
pub(crate) fn drain(config: &mut GatewayConfig, scope: &str, closes: bool) {
    let endpoints = scope
        .starts_with("zone=")
        .then(|| parse("127.0.0.1"))
        .into_iter()
        .collect();
    config
        .drains
        .insert(parse(scope), CompletedDrain { closes, endpoints });
}

/// How a connection reaches an endpoint of east.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Terminated,
    Session,
    ForwardedBySni,
    Hbone,
    LocalClient,
}

const KINDS: [Kind; 5] = [
    Kind::Terminated,
    Kind::Session,
    Kind::ForwardedBySni,
    Kind::Hbone,
    Kind::LocalClient,
];

/// East exports `demo/echo` in zone a, and `demo/other` in another zone. West imports `demo/echo`.
struct Clusters {
    pki: TestPki,
    east: Running,
    west: Running,
    config: GatewayConfig,
    west_config: GatewayConfig,
    _backends: [Backend; 3],
}

fn echo() -> ServicePortId {
    port("demo/echo", PORT)
}

/// Its endpoint terminates mTLS.
fn echo_with_sidecar() -> ServicePortId {
    port("demo/echo", 443)
}

fn other() -> ServicePortId {
    port("demo/other", PORT)
}

fn import_address(config: &GatewayConfig, port: &ServicePortId) -> SocketAddr {
    (config.egress[port].vip[0], PORT).into()
}

impl Clusters {
    async fn start() -> Self {
        let pki = TestPki::new();
        let sidecar = backends::tls_echo(
            pki.identity("spiffe://east.lab/ns/demo/sa/echo"),
            pki.shared_bundles(),
        );

        let sidecar = sidecar.await;
        let plain = backends::echo().await;
        let elsewhere = backends::echo_at("127.0.0.2").await;
        let mut config = pki.config("east");
        config
            .ingress
            .insert(echo_with_sidecar(), route(&["*"], true, &[sidecar.address]));

        for (port, backend) in [(echo(), &plain), (other(), &elsewhere)] {
            config
                .ingress
                .insert(port.clone(), route(&["*"], false, &[backend.address]));
            config.egress.insert(
                port,
                outbound(unused_address(), vec![vec![local(backend.address)]]),
            );
        }

        let hbone_listen = Some(parse("127.0.0.1:0"));
        let east = start(&pki, &config, |settings| Config {
            hbone_listen,
            ..settings
        })
        .await;

        let mut west_config = pki.config("west");
        let gateway = east.gateway.addresses.ingress;
        west_config.peers.insert(parse("east"), [gateway].into());

        west_config.egress.insert(
            echo(),
            outbound(
                unused_address(),
                vec![vec![through_gateway(gateway, "east", &echo())]],
            ),
        );

        let west = start(&pki, &west_config, |settings| settings).await;
        Self {
            pki,
            east,
            west,
            config,
            west_config,
            _backends: [sidecar, plain, elsewhere],
        }
    }

    async fn change(&mut self, version: &str, change: impl FnOnce(&mut GatewayConfig)) {
        change(&mut self.config);
        self.east.agent.send_config(version, &self.config);
        self.east.gateway.wait_applied(version).await;
    }

    async fn connect_tls(&self, port: &ServicePortId) -> Box<dyn Stream> {
        let client = TestClient::new(&self.pki, CLIENT);
        Box::new(
            client
                .connect(self.east.gateway.addresses.ingress, &port.sni())
                .await
                .unwrap(),
        )
    }

    async fn connect_hbone(&self) -> Box<dyn Stream> {
        let client = TestClient {
            alpn: vec!["h2"],
            ..TestClient::new(&self.pki, CLIENT)
        };

        let stream = client
            .connect(self.east.gateway.addresses.hbone.unwrap(), "127.0.0.1")
            .await
            .unwrap();
        let (requests, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);

        let request = Request::connect(format!("echo.demo.svc.clusterset.local:{PORT}"))
            .body(())
            .unwrap();

        let (response, send) = requests
            .ready()
            .await
            .unwrap()
            .send_request(request, false)
            .unwrap();
        Box::new(TunnelStream::new(send, response.await.unwrap().into_body()))
    }

    /// One working connection of each kind to `demo/echo`.
    async fn connect_all(&self) -> Vec<(Kind, Box<dyn Stream>)> {
        let mut all = Vec::new();
        for kind in KINDS {
            let stream = match kind {
                Kind::Terminated => self.connect_tls(&echo()).await,
                Kind::Session => connect(import_address(&self.west_config, &echo())).await,
                Kind::ForwardedBySni => self.connect_tls(&echo_with_sidecar()).await,
                Kind::Hbone => self.connect_hbone().await,
                Kind::LocalClient => connect(import_address(&self.config, &echo())).await,
            };
            all.push((kind, stream));
        }

        assert_open(&mut all).await;

        all
    }
}

async fn connect(address: SocketAddr) -> Box<dyn Stream> {
    Box::new(TcpStream::connect(address).await.unwrap())
}

async fn assert_open(all: &mut [(Kind, Box<dyn Stream>)]) {
    for (kind, stream) in all {
        assert!(is_echoed(stream).await, "{kind:?}");
    }
}

#[tokio::test]
async fn drain_counts_each_kind_of_connection_and_resets_it_only_on_request() {
    for (scope, covers_other) in [("*", true), ("demo/echo", false), ("zone=a", false)] {
        let mut clusters = Clusters::start().await;
        let mut all = clusters.connect_all().await;
        let mut others = [
            (Kind::Terminated, clusters.connect_tls(&other()).await),
            (
                Kind::LocalClient,
                connect(import_address(&clusters.config, &other())).await,
            ),
        ];
        assert_open(&mut others).await;
        let withdraw_endpoints = |config: &mut GatewayConfig| {
            drain(config, scope, false);
            config.egress.get_mut(&echo()).unwrap().groups = Default::default();
            for port in [echo(), echo_with_sidecar()] {
                config.ingress.get_mut(&port).unwrap().endpoints = Default::default();
            }
        };
        clusters.change("v2", withdraw_endpoints).await;
        let open = if covers_other { 7 } else { 5 };
        let first = clusters
            .east
            .agent
            .report(|report| report.version == "v2")
            .await;
        assert_eq!(first.drained_connections[0].open, open, "{scope}");
        assert_open(&mut all).await;

        clusters
            .change("v3", |config| drain(config, scope, true))
            .await;
        for (kind, mut stream) in all {
            let end = timeout(DEADLINE, stream.read(&mut [0])).await.unwrap();
            assert_eq!(
                end.map_err(|error| error.kind()),
                Err(ErrorKind::ConnectionReset),
                "{scope}: {kind:?}"
            );
        }
        for (kind, stream) in &mut others {
            assert_eq!(is_echoed(stream).await, !covers_other, "{scope}: {kind:?}");
        }
        clusters.east.agent.wait_for_drained(&[(scope, 0)]).await;
        clusters
            .east
            .gateway
            .wait_for_metric(&format!(
                "isthmus_gateway_ended_total{{reason=\"drained\"}} {open}"
            ))
            .await;
    }
}

#[tokio::test]
async fn connections_after_the_closing_are_served_and_counted_until_the_next_drain() {
    let mut clusters = Clusters::start().await;
    clusters
        .change("v2", |config| drain(config, "*", true))
        .await;
    let mut all = clusters.connect_all().await;
    clusters
        .change("v3", |config| drain(config, "demo/other", true))
        .await;
    assert_open(&mut all).await;
    clusters
        .east
        .agent
        .wait_for_drained(&[("*", 5), ("demo/other", 0)])
        .await;
    all.pop();
    clusters
        .east
        .agent
        .wait_for_drained(&[("*", 4), ("demo/other", 0)])
        .await;

    clusters.change("v4", |config| config.drains.clear()).await;
    clusters.east.agent.wait_for_drained(&[]).await;
    clusters
        .change("v5", |config| drain(config, "*", true))
        .await;
    clusters
        .east
        .gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"drained\"} 4")
        .await;
}

#[tokio::test]
async fn drain_ignores_connections_of_local_clients_to_other_clusters() {
    let mut clusters = Clusters::start().await;
    let mut all = clusters.connect_all().await;

    // The gateway of east has the same IP address as the endpoint of the zone.
    for closes in [false, true] {
        for scope in ["*", "demo/echo", "zone=a"] {
            drain(&mut clusters.west_config, scope, closes);
        }

        clusters
            .west
            .agent
            .send_config(&closes.to_string(), &clusters.west_config);

        clusters
            .west
            .gateway
            .wait_applied(&closes.to_string())
            .await;

        clusters
            .west
            .agent
            .wait_for_drained(&[("*", 0), ("demo/echo", 0), ("zone=a", 0)])
            .await;
    }

    assert_open(&mut all).await;
}
