//! UDP services of other clusters.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_data_plane::GatewayConfig;
use east_west_gateway_gateway::config::Limits;
use federation_testkit::eventually;
use serde_json::json;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::drains::drain;
use crate::fake_agent::FakeAgent;
use crate::fixture::{
    DEADLINE, TestGateway, TestPki, local, outbound, port, route, through_gateway,
};
use federation_testkit::addresses::unused_address;

/// The greatest datagram of IPv4.
const GREATEST: usize = 65_507;

/// An endpoint that answers each datagram with the port of its sender and the datagram itself.
struct Endpoint {
    address: SocketAddr,
    _serving: JoinSet<()>,
}

impl Endpoint {
    async fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let mut serving = JoinSet::new();

        serving.spawn(async move {
            let mut buffer = vec![0; GREATEST];
            loop {
                let (length, sender) = socket.recv_from(&mut buffer).await.unwrap();
                let answer = [&sender.port().to_be_bytes(), &buffer[..length]].concat();
                socket
                    .send_to(&answer[..answer.len().min(GREATEST)], sender)
                    .await
                    .unwrap();
            }
        });

        Self {
            address,
            _serving: serving,
        }
    }
}

/// A client of a service.
struct Client(UdpSocket);

impl Client {
    async fn connect(service: (IpAddr, u16)) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.connect(service).await.unwrap();
        Self(socket)
    }

    /// Sends a datagram and waits for the answer. Returns the port of the gateway that the endpoint
    /// has seen.
    async fn call(&self, datagram: &[u8]) -> u16 {
        let mut buffer = vec![0; GREATEST];
        self.0.send(datagram).await.unwrap();
        timeout(DEADLINE, self.0.recv(&mut buffer))
            .await
            .expect("no answer")
            .unwrap();

        let sent = datagram.len().min(GREATEST - 2);
        assert!(
            buffer[2..2 + sent] == datagram[..sent],
            "a datagram of {sent} bytes was changed"
        );

        u16::from_be_bytes([buffer[0], buffer[1]])
    }

    /// Sends a datagram again and again until an answer comes.
    async fn call_until_answered(&self) {
        let is_answered = async || {
            self.0.send(b"hello").await.unwrap();
            timeout(Duration::from_millis(300), self.0.recv(&mut [0; 9]))
                .await
                .is_ok()
        };
        eventually(DEADLINE, is_answered).await.unwrap();
    }
}

struct Running {
    gateway: TestGateway,
    agent: FakeAgent,
    _directory: tempfile::TempDir,
}

async fn start(pki: &TestPki, config: &GatewayConfig, limits: Limits) -> Running {
    let agent = FakeAgent::start(pki, "v1", config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start_with(&agent.address, directory.path(), limits).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    Running {
        gateway,
        agent,
        _directory: directory,
    }
}

fn exporting(pki: &TestPki, cluster: &str, endpoints: &[SocketAddr]) -> GatewayConfig {
    let mut config = pki.config(cluster);
    config
        .udp_ingress
        .insert(port("demo/game", 7_000), route(&["*"], false, endpoints));
    config
}

#[tokio::test]
async fn datagrams_reach_another_cluster_whole_and_in_sessions() {
    let pki = TestPki::new();
    let one = Endpoint::start().await;
    let two = Endpoint::start().await;
    let west = start(
        &pki,
        &exporting(&pki, "west", &[one.address]),
        Limits::default(),
    )
    .await;
    let south = start(
        &pki,
        &exporting(&pki, "south", &[two.address]),
        Limits::default(),
    )
    .await;
    let vip = unused_address();
    let target = |running: &Running, cluster| {
        vec![through_gateway(
            running.gateway.addresses.ingress,
            cluster,
            &port("demo/game", 7_000),
        )]
    };
    let mut config = pki.config("east");
    let groups = vec![target(&west, "west"), target(&south, "south")];
    config
        .udp_egress
        .insert(port("demo/game", 7_000), outbound(vip, groups));
    let limits = Limits {
        udp_idle_seconds: 5,
        ..Limits::default()
    };
    let east = start(&pki, &config, limits).await;

    let client = Client::connect((vip, 7_000)).await;
    let other = Client::connect((vip, 7_000)).await;
    let session = client.call(b"first").await;
    for size in [0, 1, 1_200, 9_000, GREATEST] {
        assert_eq!(
            client.call(&vec![7; size]).await,
            session,
            "the session changed"
        );
    }
    assert_ne!(
        other.call(b"other").await,
        session,
        "two clients share a session"
    );
    let sessions = "isthmus_gateway_connections_active{direction=\"egress\"}";
    east.gateway.wait_for_metric(&format!("{sessions} 0")).await;
    east.gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"idle\"} 2")
        .await;

    let other_session = json!({
        "protocol": "UDP",
        "service": "demo/game:7000",
        "client_cluster": "east",
        "server_cluster": "west",
        "bytes_sent": 5,
        "bytes_received": 7,
        "verdict": "completed",
    });
    east.gateway.access_log.wait_for(&other_session).await;
    west.gateway.access_log.wait_for(&other_session).await;

    // The endpoint is no longer ready. Another cluster takes over, also for a client that never
    // pauses.
    client.call(b"again").await;
    west.agent.send_config("v2", &exporting(&pki, "west", &[]));
    west.gateway.wait_applied("v2").await;
    drop(one);
    client.call_until_answered().await;
    south
        .gateway
        .wait_for_metric("isthmus_gateway_connections_total{direction=\"ingress\",mode=\"udp\"} 1")
        .await;

    // A gateway that stops does not wait for a client that never pauses.
    let calls = async {
        loop {
            client.call_until_answered().await;
        }
    };
    tokio::select! {
        stopped = timeout(DEADLINE, south.gateway.stop(2 * DEADLINE)) => stopped.expect("a session is still open"),
        () = calls => {}
    }
}

#[tokio::test]
async fn endpoints_that_refuse_datagrams_are_avoided() {
    let pki = TestPki::new();
    let endpoint = Endpoint::start().await;

    let closed = UdpSocket::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap();

    let west = start(
        &pki,
        &exporting(&pki, "west", &[closed, endpoint.address]),
        Limits::default(),
    )
    .await;

    let [remote, own] = [unused_address(), unused_address()];
    let game = port("demo/game", 7_000);
    let dns = port("demo/dns", 7_000);
    let target = through_gateway(west.gateway.addresses.ingress, "west", &game);
    let mut config = pki.config("east");
    config
        .udp_egress
        .insert(game, outbound(remote, vec![vec![target]]));

    config.udp_egress.insert(
        dns,
        outbound(own, vec![vec![local(closed), local(endpoint.address)]]),
    );
    let _east = start(&pki, &config, Limits::default()).await;

    // Half of them would always get the closed port.
    for service in [remote, own].repeat(8) {
        Client::connect((service, 7_000))
            .await
            .call_until_answered()
            .await;
    }
}

#[tokio::test]
async fn clients_with_one_query_do_not_use_up_the_sessions() {
    let pki = TestPki::new();
    let endpoint = Endpoint::start().await;
    let vip = unused_address();
    let mut config = pki.config("east");
    config.udp_egress.insert(
        port("demo/dns", 5_300),
        outbound(vip, vec![vec![local(endpoint.address)]]),
    );

    // Idle sessions stay for a minute otherwise.
    let _east = start(
        &pki,
        &config,
        Limits {
            max_connections: 4,
            ..Limits::default()
        },
    )
    .await;

    for _ in 0..6 {
        Client::connect((vip, 5_300))
            .await
            .call_until_answered()
            .await;
    }
}

#[tokio::test]
async fn datagrams_of_local_clients_need_no_gateway() {
    let pki = TestPki::new();
    let endpoint = Endpoint::start().await;
    let vip = unused_address();
    let mut config = pki.config("east");
    config.udp_egress.insert(
        port("demo/dns", 5_300),
        outbound(vip, vec![vec![local(endpoint.address)]]),
    );
    // The same number can be a TCP port.
    config
        .egress
        .insert(port("demo/dns", 5_300), outbound(vip, vec![]));
    let east = start(&pki, &config, Limits::default()).await;
    Client::connect((vip, 5_300)).await.call(b"query").await;
    let page = east.gateway.page("/status").await;
    assert!(
        page.contains("\"protocol\":\"UDP\"") && page.contains("\"protocol\":\"TCP\""),
        "{page}"
    );

    config.udp_egress.clear();
    east.agent.send_config("v2", &config);
    east.gateway.wait_applied("v2").await;
    let client = Client::connect((vip, 5_300)).await;
    client.0.send(b"query").await.unwrap();
    timeout(DEADLINE, client.0.recv(&mut [0; 9]))
        .await
        .unwrap()
        .expect_err("the port is still open");
}

#[tokio::test]
async fn only_allowed_clusters_send_datagrams() {
    let pki = TestPki::new();
    let endpoint = Endpoint::start().await;
    let mut config = pki.config("west");
    config.udp_ingress.insert(
        port("demo/game", 7_000),
        route(&["south"], false, &[endpoint.address]),
    );

    // Access to the TCP port with the same number means nothing.
    config.ingress.insert(
        port("demo/game", 7_000),
        route(&["*"], false, &[endpoint.address]),
    );

    let west = start(&pki, &config, Limits::default()).await;
    let vip = unused_address();
    let name = port("demo/game", 7_000);
    let mut config = pki.config("east");
    let target = through_gateway(west.gateway.addresses.ingress, "west", &name);
    config
        .udp_egress
        .insert(name, outbound(vip, vec![vec![target]]));

    let east = start(&pki, &config, Limits::default()).await;
    Client::connect((vip, 7_000))
        .await
        .0
        .send(b"hello")
        .await
        .unwrap();

    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"not_exported_to_caller\"} 1")
        .await;
    east.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"unreachable\"} 1")
        .await;
}

#[tokio::test]
async fn drain_keeps_flows_to_local_endpoints_until_it_closes_them() {
    for scope in ["*", "demo/game", "zone=a"] {
        let pki = TestPki::new();
        let endpoint = Endpoint::start().await;
        let game = port("demo/game", 7_000);
        let [of_east, of_west] = [unused_address(), unused_address()];
        let mut config = exporting(&pki, "east", &[endpoint.address]);
        config.udp_egress.insert(
            game.clone(),
            outbound(of_east, vec![vec![local(endpoint.address)]]),
        );
        let east = start(&pki, &config, Limits::default()).await;
        let mut importing = pki.config("west");
        let target = through_gateway(east.gateway.addresses.ingress, "east", &game);
        importing
            .udp_egress
            .insert(game.clone(), outbound(of_west, vec![vec![target]]));
        // The drain of a client's cluster does not concern its flows to other clusters.
        let west = start(&pki, &importing, Limits::default()).await;
        let clients = [
            Client::connect((of_east, 7_000)).await,
            Client::connect((of_west, 7_000)).await,
        ];
        let flows = async || [clients[0].call(b"x").await, clients[1].call(b"x").await];
        let before = flows().await;
        drain(&mut importing, scope, true);
        west.agent.send_config("v2", &importing);
        west.agent.wait_for_drained(&[(scope, 0)]).await;

        config
            .udp_egress
            .insert(game.clone(), outbound(of_east, vec![]));
        if scope == "zone=a" {
            config.udp_ingress.insert(game, route(&["*"], false, &[]));
            config.withheld_endpoints.insert(endpoint.address.ip());
        }
        drain(&mut config, scope, false);
        east.agent.send_config("v2", &config);
        east.agent.wait_for_drained(&[(scope, 2)]).await;
        assert_eq!(flows().await, before, "{scope}");

        drain(&mut config, scope, true);
        east.agent.send_config("v3", &config);
        east.gateway
            .wait_for_metric("isthmus_gateway_ended_total{reason=\"drained\"} 2")
            .await;
    }
}
