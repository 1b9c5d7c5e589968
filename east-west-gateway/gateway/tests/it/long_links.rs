//! Sessions on a long link, and with several gateways behind one address.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use east_west_gateway_gateway::metrics::Direction;
use federation_testkit::eventually;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::backends::{self, Backend};
use crate::balancer::Balancer;
use crate::fixture::{DEADLINE, TestPki, outbound, port, route, through_gateway};
use crate::sessions::{Running, start, west};
use federation_testkit::addresses::unused_address;

/// East imports an echo service from the gateways of west, which are 20 ms away behind one address.
struct Clusters {
    east: Running,
    west: Vec<Running>,
    balancer: Balancer,
    import: SocketAddr,
    pki: TestPki,
    _backend: Backend,
}

impl Clusters {
    async fn start(gateways: usize) -> Self {
        let pki = TestPki::new();
        let backend = backends::echo().await;
        let vip = unused_address();
        let west = join_all((0..gateways).map(|_| west(&pki, &backend, |settings| settings))).await;
        let addresses = west
            .iter()
            .map(|west| west.gateway.addresses.ingress)
            .collect();

        let balancer = Balancer::start(addresses, Duration::from_millis(10)).await;
        let mut config = pki.config("east");
        let target = through_gateway(balancer.address, "west", &port("demo/echo", 80));
        config
            .peers
            .insert(target.cluster.clone(), [target.address].into());
        config
            .egress
            .insert(port("demo/echo", 18_080), outbound(vip, vec![vec![target]]));

        let east = start(&pki, &config, |settings| settings).await;
        Self {
            east,
            west,
            balancer,
            import: (vip, 18_080).into(),
            pki,
            _backend: backend,
        }
    }

    async fn connect(&self) -> TcpStream {
        let mut stream = TcpStream::connect(self.import).await.unwrap();
        echo(&mut stream, 4).await.unwrap();
        stream
    }

    async fn status(&self, pointer: &str) -> Value {
        let page: Value = serde_json::from_str(&self.east.gateway.page("/status").await).unwrap();
        page.pointer(pointer).cloned().unwrap_or_default()
    }

    async fn wait_for(&self, pointer: &str, holds: impl Fn(Value) -> bool) {
        let waited = eventually(DEADLINE, async || holds(self.status(pointer).await)).await;
        assert!(waited.is_ok(), "{pointer} in {}", self.status("").await);
    }
}

async fn echo(stream: &mut TcpStream, bytes: usize) -> io::Result<()> {
    let (mut from, mut to) = stream.split();
    let mut sent = vec![0; bytes];
    let mut received = vec![0; bytes];
    StdRng::seed_from_u64(bytes as u64).fill_bytes(&mut sent);
    timeout(DEADLINE, async {
        tokio::try_join!(to.write_all(&sent), from.read_exact(&mut received))
    })
    .await??;
    assert!(received == sent, "the data was changed");

    Ok(())
}

#[tokio::test]
async fn busy_connections_move_to_sessions_of_their_own() {
    let clusters = Clusters::start(2).await;
    clusters.connect().await;

    // More than the pool has sessions, so they begin in shared ones.
    let mut streams = join_all((0..12).map(|_| clusters.connect())).await;
    let mut transfer = async || {
        let echoes = streams
            .iter_mut()
            .zip(50_000..)
            .map(|(stream, bytes)| echo(stream, bytes));
        join_all(echoes).await.into_iter().for_each(Result::unwrap);
    };

    transfer().await;
    clusters
        .wait_for("/links/0/sessions/reserved", |reserved| reserved == 12)
        .await;
    transfer().await;

    for counter in ["/traffic/0/sent_bytes", "/traffic/0/received_bytes"] {
        clusters
            .wait_for(counter, |bytes| bytes.as_u64() > Some(1_200_000))
            .await;
    }

    drop(streams);
    clusters
        .wait_for("/links/0/sessions/reserved", |reserved| reserved == 0)
        .await;
}

#[tokio::test]
async fn connections_spread_behind_one_address_and_avoid_a_hung_gateway() {
    let clusters = Clusters::start(2).await;
    let _first = clusters.connect().await;
    clusters
        .wait_for("/links/0/sessions/gateways", |gateways| gateways == 2)
        .await;

    let _open = join_all((0..20).map(|_| clusters.connect())).await;
    for west in &clusters.west {
        assert!(west.gateway.proxy.tracker.count(Direction::Ingress) >= 5);
    }

    clusters.balancer.freeze(|number| number % 2 == 0);
    join_all((0..20).map(|_| clusters.connect())).await;
    clusters
        .wait_for("/links/0/sessions/gateways", |gateways| gateways == 1)
        .await;
}

#[tokio::test]
async fn dead_sessions_reset_their_clients_and_are_replaced() {
    let clusters = Clusters::start(1).await;
    let mut waiting = clusters.connect().await;
    let forgotten = clusters.balancer.accepted();
    clusters.balancer.freeze(move |number| number < forgotten);
    clusters.connect().await;

    let error = timeout(DEADLINE, waiting.read_u8())
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn connection_without_another_target_outlasts_an_outage() {
    let clusters = Clusters::start(1).await;
    let mut stream = clusters.connect().await;
    clusters.balancer.freeze(|_| true);
    clusters
        .wait_for("/avoided/0/for_ms", |millis| millis.as_u64() > Some(4_000))
        .await;
    clusters.balancer.freeze(|_| false);
    echo(&mut stream, 4).await.unwrap();
}

#[tokio::test]
async fn connection_tries_another_gateway_if_its_gateway_reaches_no_endpoint() {
    let clusters = Clusters::start(2).await;
    clusters.connect().await;
    clusters
        .wait_for("/links/0/sessions/gateways", |gateways| gateways == 2)
        .await;

    // A socket that does not listen refuses connections. A full backlog drops them.
    let [refusing, dropping] = [(); 2].map(|()| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket
    });
    let dropping = dropping.listen(0).unwrap();
    let _backlog = TcpStream::connect(dropping.local_addr().unwrap())
        .await
        .unwrap();

    for (version, endpoint) in [("v2", refusing.local_addr()), ("v3", dropping.local_addr())] {
        let mut config = clusters.pki.config("west");
        let unreachable = route(&["*"], false, &[endpoint.unwrap()]);
        config.ingress.insert(port("demo/echo", 80), unreachable);
        clusters.west[0].agent.send_config(version, &config);
        clusters.west[0].gateway.wait_applied(version).await;

        // The gateways take turns.
        for _ in 0..4 {
            clusters.connect().await;
        }
    }
}
