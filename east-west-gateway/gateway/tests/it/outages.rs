//! The kernel refuses the connections that are known to fail, as for a plain Service.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::{Target, Via};
use federation_model::traffic::TrafficReport;
use federation_testkit::addresses::unused_address;
use federation_testkit::eventually;
use tokio::net::{TcpListener, TcpStream};

use crate::backends;
use crate::balancer::Balancer;
use crate::clients::send_and_read;
use crate::failover::{exporter, importer};
use crate::fake_agent::FakeAgent;
use crate::fixture::{
    DEADLINE, TestGateway, TestPki, local, outbound, port, route, through_gateway,
};

const REFUSING: &str = "isthmus_gateway_egress_listeners{state=\"refusing\"}";

async fn assert_refusing(gateway: &TestGateway, import: SocketAddr) {
    gateway.wait_for_metric(&format!("{REFUSING} 1")).await;
    let error = TcpStream::connect(import).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

/// The listener opens without the help of a client.
async fn wait_for_listener(gateway: &TestGateway, import: SocketAddr) -> TcpStream {
    gateway.wait_for_metric(&format!("{REFUSING} 0")).await;
    TcpStream::connect(import).await.unwrap()
}

#[tokio::test]
async fn port_without_target_refuses_until_it_has_one() {
    let pki = TestPki::new();
    let import = SocketAddr::new(unused_address(), 18_085);
    let echo = port("demo/echo", import.port());
    let mut config = pki.config("east");
    config
        .egress
        .insert(echo.clone(), outbound(import.ip(), vec![]));

    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    assert_refusing(&gateway, import).await;

    let backend = backends::after_end("here").await;
    let groups = vec![vec![local(backend.address)]];
    config.egress.insert(echo, outbound(import.ip(), groups));
    agent.send_config("v2", &config);

    let mut stream = wait_for_listener(&gateway, import).await;
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "here:x");
}

#[tokio::test]
async fn port_refuses_while_its_only_endpoint_refuses() {
    let pki = TestPki::new();
    let [here, there] = [(); 2].map(|()| SocketAddr::new(unused_address(), 18_000));
    let west = exporter(&pki, "west", there).await;
    let remote = through_gateway(
        west.gateway.addresses.ingress,
        "west",
        &port("demo/echo", 80),
    );

    for (endpoint, target) in [(here, local(here)), (there, remote)] {
        let (east, import) = importer(&pki, 18_086, vec![target]).await;
        if let Ok(mut first) = TcpStream::connect(import).await {
            send_and_read(&mut first, "x").await.unwrap_err();
        }
        assert_refusing(&east.gateway, import).await;

        let _server = TcpListener::bind(endpoint).await.unwrap();
        wait_for_listener(&east.gateway, import).await;
    }
}

#[tokio::test]
async fn port_refuses_while_the_proxy_of_its_local_endpoint_refuses() {
    let pki = TestPki::new();
    let endpoint = SocketAddr::new(unused_address(), 18_000);
    let sidecar = "spiffe://east.lab/ns/demo/sa/echo".parse().unwrap();
    let target = Target {
        via: Via::sidecar(80, "echo.demo.svc.clusterset.local", [sidecar]),
        ..local(endpoint)
    };

    let (east, import) = importer(&pki, 18_088, vec![target]).await;
    if let Ok(mut first) = TcpStream::connect(import).await {
        send_and_read(&mut first, "x").await.unwrap_err();
    }
    assert_refusing(&east.gateway, import).await;
}

#[tokio::test]
async fn port_refuses_while_its_only_cluster_is_unreachable() {
    let pki = TestPki::new();
    let backend = backends::after_end("there").await;
    let west = exporter(&pki, "west", backend.address).await;
    let link = Balancer::start(vec![west.gateway.addresses.ingress], Duration::ZERO).await;
    let target = through_gateway(link.address, "west", &port("demo/echo", 80));
    let (east, import) = importer(&pki, 18_087, vec![target]).await;

    link.freeze(|_| true);
    assert_refusing(&east.gateway, import).await;

    link.freeze(|_| false);
    let answer = async || {
        let mut stream = TcpStream::connect(import).await.ok()?;
        send_and_read(&mut stream, "x").await.ok()
    };
    assert_eq!(eventually(DEADLINE, answer).await.unwrap(), "there:x");
}

#[tokio::test]
async fn recovery_is_reported_also_if_another_cluster_notices_it_first() {
    let pki = TestPki::new();
    let endpoint = SocketAddr::new(unused_address(), 18_000);
    let own_import = SocketAddr::new(unused_address(), 18_089);
    let echo = port("demo/echo", 80);

    let mut config = pki.config("west");
    let own_target = Target {
        cluster: config.trust.cluster.clone(),
        ..local(endpoint)
    };
    config
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[endpoint]));
    config.egress.insert(
        port("demo/echo", own_import.port()),
        outbound(own_import.ip(), vec![vec![own_target]]),
    );

    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let west = TestGateway::start(&agent.address, directory.path()).await;
    west.ready().await;
    let remote = through_gateway(west.addresses.ingress, "west", &echo);
    let (_east, import) = importer(&pki, 18_090, vec![remote]).await;

    let mut first = TcpStream::connect(own_import).await.unwrap();
    send_and_read(&mut first, "x").await.unwrap_err();
    assert_refusing(&west, own_import).await;

    // The endpoint listens only while a client of east connects, so the trial hardly finds it.
    let is_reported = async || {
        let server = TcpListener::bind(endpoint).await.unwrap();
        if let Ok(_client) = TcpStream::connect(import).await {
            server.accept().await.unwrap();
        }

        agent.traffic.borrow().iter().any(has_successful_trial)
    };
    eventually(DEADLINE, is_reported).await.unwrap();
}

fn has_successful_trial(report: &TrafficReport) -> bool {
    let mut imports = report.imports.values();
    imports.any(|stats| stats.trials > stats.failed_trials)
}
