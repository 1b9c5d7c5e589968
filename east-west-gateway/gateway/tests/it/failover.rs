//! Failover when targets refuse connections, have no endpoints, or stop responding.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::{Target, Via};
use east_west_gateway_gateway::config::Limits;
use federation_testkit::eventually;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backends;
use crate::balancer::Balancer;
use crate::clients::send_and_read;
use crate::fake_agent::FakeAgent;
use crate::fixture::{DEADLINE, TestGateway, TestPki, outbound, port, route, through_gateway};
use federation_testkit::addresses::unused_address;

/// A gateway with its agent and data directory.
pub(crate) struct RunningCluster {
    pub(crate) gateway: TestGateway,
    _agent: FakeAgent,
    _directory: tempfile::TempDir,
}

/// Starts the gateway of a cluster that exports `demo/echo:80` with this endpoint.
pub(crate) async fn exporter(pki: &TestPki, cluster: &str, endpoint: SocketAddr) -> RunningCluster {
    let mut config = pki.config(cluster);
    config
        .ingress
        .insert(port("demo/echo", 80), route(&["*"], false, &[endpoint]));

    let agent = FakeAgent::start(pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    RunningCluster {
        gateway,
        _agent: agent,
        _directory: directory,
    }
}

/// Starts the gateway of east, which imports `demo/echo` from these targets in order. Returns its
/// listen address.
pub(crate) async fn importer(
    pki: &TestPki,
    listen: u16,
    targets: Vec<Target>,
) -> (RunningCluster, SocketAddr) {
    let vip = unused_address();
    let mut config = pki.config("east");
    config.peers = targets
        .iter()
        .filter(|it| it.via != Via::Plain)
        .map(|it| (it.cluster.clone(), BTreeSet::from([it.address])))
        .collect();

    let groups = targets.into_iter().map(|target| vec![target]).collect();
    config
        .egress
        .insert(port("demo/echo", listen), outbound(vip, groups));

    let agent = FakeAgent::start(pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let limits = Limits {
        dial_seconds: 2,
        ..Limits::default()
    };
    let gateway = TestGateway::start_with(&agent.address, directory.path(), limits).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    (
        RunningCluster {
            gateway,
            _agent: agent,
            _directory: directory,
        },
        (vip, listen).into(),
    )
}

/// Waits until the gateway has ejected a target for this reason, and returns it. On a busy machine,
/// other targets can be ejected as well, because they accept connections slowly.
async fn ejected(gateway: &TestGateway, reason: &str) -> Value {
    let look = async || {
        let page: Value = serde_json::from_str(&gateway.page("/status").await).unwrap();
        page["avoided"]
            .as_array()
            .unwrap()
            .iter()
            .find(|target| target["because"] == reason)
            .cloned()
    };

    eventually(DEADLINE, look).await.unwrap()
}

#[tokio::test]
async fn unserved_call_is_retried_with_buffered_data() {
    let pki = TestPki::new();
    let there = backends::after_end("there").await;
    let west = exporter(&pki, "west", backends::echo().await.stop().await).await;
    let south = exporter(&pki, "south", there.address).await;
    let echo = port("demo/echo", 80);
    let west_target = through_gateway(west.gateway.addresses.ingress, "west", &echo);
    let south_target = through_gateway(south.gateway.addresses.ingress, "south", &echo);
    let (east, import) = importer(&pki, 18_090, vec![west_target, south_target]).await;

    // Longer than one read, followed by the end of the client's data.
    let text = "x".repeat(50_000);
    let mut stream = TcpStream::connect(import).await.unwrap();
    assert_eq!(
        send_and_read(&mut stream, &text).await.unwrap(),
        format!("there:{text}")
    );
    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"unreachable\"} 1")
        .await;
    let ejected = ejected(&east.gateway, "refused").await;
    assert_eq!(ejected["only"], "demo/echo:18090");
    assert_eq!(
        ejected["address"],
        west.gateway.addresses.ingress.to_string()
    );
}

#[tokio::test]
async fn connections_to_silent_gateway_are_closed() {
    let pki = TestPki::new();
    let here = backends::echo().await;
    let there = backends::after_end("there").await;
    let west = exporter(&pki, "west", here.address).await;
    let south = exporter(&pki, "south", there.address).await;
    let echo = port("demo/echo", 80);
    let link = Balancer::start(vec![west.gateway.addresses.ingress], Duration::ZERO).await;
    let targets = vec![
        through_gateway(link.address, "west", &echo),
        through_gateway(south.gateway.addresses.ingress, "south", &echo),
    ];
    let (east, import) = importer(&pki, 18_091, targets).await;
    let mut stream = TcpStream::connect(import).await.unwrap();
    let mut answer = [0; 4];
    stream.write_all(b"ping").await.unwrap();
    stream.read_exact(&mut answer).await.unwrap();

    link.freeze(|_| true);
    stream.write_all(b"ping").await.unwrap();
    let outcome = tokio::time::timeout(DEADLINE, stream.read_exact(&mut answer))
        .await
        .unwrap();
    assert!(outcome.is_err(), "{answer:?}");
    east.gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"silent\"} 1")
        .await;
    assert_eq!(
        ejected(&east.gateway, "silent").await["address"],
        link.address.to_string()
    );
    let mut again = TcpStream::connect(import).await.unwrap();
    assert_eq!(send_and_read(&mut again, "x").await.unwrap(), "there:x");
}
