//! Egress: connections of local clients to imported services.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::backends;
use crate::clients::send_and_read;
use crate::fake_agent::FakeAgent;
use crate::fixture::{
    DEADLINE, TestGateway, TestPki, local, outbound, port, route, through_gateway,
};
use federation_testkit::addresses::unused_address;

/// The gateway of cluster west, which exports `demo/echo:80`.
struct West {
    agent: FakeAgent,
    gateway: TestGateway,
    _directory: tempfile::TempDir,
}

async fn west(pki: &TestPki, scope: &[&str], backend: &backends::Backend) -> West {
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(scope, false, &[backend.address]),
    );

    let agent = FakeAgent::start(pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    West {
        agent,
        gateway,
        _directory: directory,
    }
}

#[tokio::test]
async fn http_client_reaches_service_in_other_cluster() {
    let pki = TestPki::new();
    let backend = backends::http("west").await;
    let west = west(&pki, &["east"], &backend).await;
    let echo = port("demo/echo", 80);
    let vip = unused_address();
    // The VIP uses a different port than the gateway of west.
    let target = through_gateway(west.gateway.addresses.ingress, "west", &echo);
    let imported = port("demo/echo", 18_080);
    let mut config = pki.config("east");
    config
        .egress
        .insert(imported.clone(), outbound(vip, vec![vec![target]]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    let url = format!("http://{vip}:18080/over/the/strait");
    let answer = reqwest::Client::new()
        .post(&url)
        .body("body")
        .send()
        .await
        .unwrap();
    assert_eq!(
        answer.text().await.unwrap(),
        "west received /over/the/strait and 4 bytes"
    );
    gateway
        .wait_for_metric(
            "isthmus_gateway_connections_total{direction=\"egress\",mode=\"originate\"} 1",
        )
        .await;
    let report = agent.report(|report| report.version == "v1").await;
    assert_eq!(
        (report.gateway.as_str(), report.problems.len()),
        ("gw-1", 0)
    );

    let status: serde_json::Value = serde_json::from_str(&gateway.page("/status").await).unwrap();
    assert_eq!(status["version"], "v1");
    assert_eq!(status["egress"][0]["listen"], format!("{vip}:18080"));
    assert_eq!(status["egress"][0]["service"], "demo/echo");
    assert_eq!(status["egress"][0]["state"], "listening");
    assert_eq!(status["agent"]["connected"], true);
    assert_eq!(
        status["identity"]["id"],
        "spiffe://east.lab/isthmus/gateway"
    );

    // Both gateways continue without their agents.
    west.agent.kill().await;
    agent.kill().await;
    let again = reqwest::Client::new()
        .post(&url)
        .body("")
        .send()
        .await
        .unwrap();
    assert_eq!(
        again.text().await.unwrap(),
        "west received /over/the/strait and 0 bytes"
    );
    gateway.stop(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn first_group_is_used_while_reachable() {
    let pki = TestPki::new();
    let here = backends::after_end("here").await;
    let there = backends::after_end("there").await;
    let west = west(&pki, &["*"], &there).await;
    let echo = port("demo/echo", 80);
    let vip = unused_address();
    let imported = port("demo/echo", 18_081);
    let remote = through_gateway(west.gateway.addresses.ingress, "west", &echo);
    let unreachable = through_gateway(backends::echo().await.stop().await, "south", &echo);
    let mut config = pki.config("east");
    let groups = vec![vec![local(here.address)], vec![unreachable], vec![remote]];
    config.egress.insert(imported, outbound(vip, groups));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    let call = async || {
        let mut stream = TcpStream::connect((vip, 18_081)).await.unwrap();
        send_and_read(&mut stream, "x").await.unwrap()
    };
    for _ in 0..3 {
        assert_eq!(call().await, "here:x");
    }
    here.stop().await;
    for _ in 0..3 {
        assert_eq!(call().await, "there:x");
    }
    gateway
        .wait_for_metric("isthmus_gateway_connections_total{direction=\"egress\",mode=\"plain\"} 3")
        .await;
    gateway
        .wait_for_metric(
            "isthmus_gateway_connections_total{direction=\"egress\",mode=\"originate\"} 3",
        )
        .await;
}

#[tokio::test]
async fn target_with_unexpected_identity_is_not_used() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let west = west(&pki, &["*"], &backend).await;
    let echo = port("demo/echo", 80);
    let vip = unused_address();
    let mut config = pki.config("east");
    // The target claims to be in south, but its certificate belongs to west.
    let wrong_cluster = through_gateway(west.gateway.addresses.ingress, "south", &echo);
    config.egress.insert(
        port("demo/echo", 18_082),
        outbound(vip, vec![vec![wrong_cluster]]),
    );
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    let mut stream = TcpStream::connect((vip, 18_082)).await.unwrap();
    let reset = send_and_read(&mut stream, "x").await;
    assert!(reset.is_err(), "{reset:?}");
    gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"unreachable\"} 1")
        .await;
}

#[tokio::test]
async fn listeners_and_connections_follow_imports() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let west = west(&pki, &["*"], &backend).await;
    let echo = port("demo/echo", 80);
    let first = unused_address();
    let second = unused_address();
    let target = through_gateway(west.gateway.addresses.ingress, "west", &echo);
    let one = port("demo/one", 18_083);
    let two = port("demo/two", 18_083);
    let mut both = pki.config("east");
    both.egress
        .insert(one.clone(), outbound(first, vec![vec![target.clone()]]));
    both.egress
        .insert(two.clone(), outbound(second, vec![vec![target]]));
    let agent = FakeAgent::start(&pki, "v1", &both).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    gateway.wait_applied("v1").await;

    let mut open = TcpStream::connect((first, 18_083)).await.unwrap();
    let mut closed = TcpStream::connect((second, 18_083)).await.unwrap();
    let mut answer = [0; 4];
    for stream in [&mut open, &mut closed] {
        stream.write_all(b"ping").await.unwrap();
        stream.read_exact(&mut answer).await.unwrap();
    }
    let mut only_one = both.clone();
    only_one.egress.remove(&two);
    agent.send_config("v2", &only_one);
    let outcome = tokio::time::timeout(DEADLINE, closed.read_exact(&mut answer))
        .await
        .unwrap();
    assert!(outcome.is_err());
    gateway.wait_applied("v2").await;
    assert!(
        TcpStream::connect((second, 18_083)).await.is_err(),
        "the listener is still open"
    );
    open.write_all(b"ping").await.unwrap();
    open.read_exact(&mut answer).await.unwrap();

    // The address can be reassigned to another service.
    let mut swapped = pki.config("east");
    let port_of_two = both.egress[&two].clone();
    swapped.egress.insert(
        two,
        agent_data_plane::EgressListener {
            vip: vec![first],
            ..port_of_two
        },
    );
    agent.send_config("v3", &swapped);
    gateway.wait_applied("v3").await;
    let mut again = TcpStream::connect((first, 18_083)).await.unwrap();
    again.write_all(b"ping").await.unwrap();
    again.read_exact(&mut answer).await.unwrap();

    // Removing trust in west closes the connections to it.
    let mut withdrawn = swapped.clone();
    withdrawn
        .trust
        .bundles
        .get_mut(&"west.lab".parse().unwrap())
        .unwrap()
        .authorities
        .clear();
    agent.send_config("v4", &withdrawn);
    let outcome = tokio::time::timeout(DEADLINE, again.read_exact(&mut answer))
        .await
        .unwrap();
    assert!(outcome.is_err());
    gateway
        .wait_for_metric("isthmus_gateway_ended_total{reason=\"trust_withdrawn\"} 1")
        .await;
}

#[tokio::test]
async fn address_in_use_is_reported_and_retried() {
    let pki = TestPki::new();
    let backend = backends::after_end("here").await;
    let in_use = unused_address();
    let free = unused_address();
    let other_listener = TcpListener::bind((in_use, 18_084)).await.unwrap();
    let mut config = pki.config("east");
    config.egress.insert(
        port("demo/taken", 18_084),
        outbound(in_use, vec![vec![local(backend.address)]]),
    );
    config.egress.insert(
        port("demo/free", 18_084),
        outbound(free, vec![vec![local(backend.address)]]),
    );
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    let report = agent
        .report(|report| report.version == "v1" && !report.problems.is_empty())
        .await;
    let problem = &report.problems[0];
    assert!(
        problem.contains("demo/taken:18084") && problem.contains("another process"),
        "{problem}"
    );
    let mut stream = TcpStream::connect((free, 18_084)).await.unwrap();
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "here:x");
    assert!(gateway.proxy.metrics.bind_failures.get() > 0);

    drop(other_listener);
    agent
        .report(|report| report.version == "v1" && report.problems.is_empty())
        .await;
    let mut stream = TcpStream::connect((in_use, 18_084)).await.unwrap();
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "here:x");
}
