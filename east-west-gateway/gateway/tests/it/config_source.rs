//! Configuration from the agent, and operation without it.

use std::time::Duration;

use agent_api::gateway as wire;
use agent_api::gateway_config::patch;
use east_west_gateway_gateway::config_source::Store;
use federation_testkit::eventually;

use crate::backends;
use crate::clients::{TestClient, send_and_read};
use crate::fake_agent::{FakeAgent, message};
use crate::fixture::{DEADLINE, TestGateway, TestPki, port, route};

const EAST: &str = "spiffe://east.lab/isthmus/gateway";

async fn assert_serves(pki: &TestPki, gateway: &TestGateway) {
    let name = port("demo/echo", 80).sni();
    let mut stream = TestClient::new(pki, EAST)
        .connect(gateway.addresses.ingress, &name)
        .await
        .unwrap();
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "west:x");
}

#[tokio::test]
async fn gateway_serves_without_agent_after_restart() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );
    let directory = tempfile::tempdir().unwrap();
    let socket = federation_kit::grpc::LocalAddr::Unix(directory.path().join("agent.sock"));
    let agent = FakeAgent::start_at(&socket, &pki, "v1", &config).await;
    let data = directory.path().join("data");
    let gateway = TestGateway::start(&agent.address, &data).await;
    gateway.ready().await;
    assert_serves(&pki, &gateway).await;

    agent.kill().await;
    assert_serves(&pki, &gateway).await;
    gateway.stop(Duration::from_secs(5)).await;

    let gateway = TestGateway::start(&socket, &data).await;
    // The gateway applies the configuration on disk before it accepts connections.
    assert_eq!(
        gateway
            .proxy
            .current()
            .map(|applied| applied.version.clone()),
        Some("v1".to_owned())
    );
    gateway.ready().await;
    assert_serves(&pki, &gateway).await;

    // The agent returns with a new configuration.
    config.ingress.insert(
        port("demo/more", 80),
        route(&["*"], false, &[backend.address]),
    );
    let agent = FakeAgent::start_at(&socket, &pki, "v2", &config).await;
    gateway.wait_applied("v2").await;
    agent
        .report(|report| report.version == "v2" && report.problems.is_empty())
        .await;
    assert_serves(&pki, &gateway).await;

    let mode = |name: &str| {
        use std::os::unix::fs::PermissionsExt;
        std::fs::metadata(data.join(name))
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    };
    assert_eq!(
        (mode("identity.pem"), mode("configuration")),
        (0o600, 0o600)
    );
}

#[tokio::test]
async fn patch_is_applied_and_survives_a_restart() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let base = pki.config("west");
    let agent = FakeAgent::start(&pki, "v1", &base).await;
    let address = agent.address.clone();
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&address, directory.path()).await;
    gateway.ready().await;

    let mut config = base.clone();
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );
    let patch_of = |base_version: &str| wire::GatewayConfig {
        version: "v2".to_owned(),
        base_version: base_version.to_owned(),
        ..patch::between(&base, &config)
    };
    agent.send_message(patch_of("v0"));
    let refused = async || {
        gateway
            .page("/status")
            .await
            .contains("patch of a configuration that was rejected")
    };
    eventually(DEADLINE, refused).await.unwrap();
    agent.send_message(patch_of("v1"));
    gateway.wait_applied("v2").await;
    assert_serves(&pki, &gateway).await;

    agent.kill().await;
    gateway.stop(Duration::from_secs(5)).await;
    assert_eq!(
        Store::open(directory.path())
            .unwrap()
            .load_configuration()
            .unwrap()
            .len(),
        2
    );
    let gateway = TestGateway::start(&address, directory.path()).await;
    gateway.ready().await;
    assert_serves(&pki, &gateway).await;
}

#[tokio::test]
async fn invalid_configuration_is_rejected_and_reported() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    // A configuration with one invalid field and without the export: neither change takes effect.
    config.ingress.clear();
    let mut bad = message("v2", &config);
    bad.cluster_domains[0].cluster = "Not A Cluster".to_owned();
    agent.send_message(bad);
    let report = agent.report(|report| report.version == "v2").await;
    assert!(
        report.problems[0].contains("cluster_domains[0]"),
        "{:?}",
        report.problems
    );
    assert_serves(&pki, &gateway).await;
    gateway
        .wait_for_metric("isthmus_gateway_configurations_total{outcome=\"refused\"} 1")
        .await;

    // The broken CA certificate of one cluster is reported and does not affect the others.
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );
    let south = config
        .trust
        .bundles
        .get_mut(&"south.lab".parse().unwrap())
        .unwrap();
    south.authorities[0].0 = vec![0x30, 0];
    agent.send_config("v3", &config);
    let report = agent.report(|report| report.version == "v3").await;
    assert!(
        report.problems[0].contains("south.lab"),
        "{:?}",
        report.problems
    );
    assert_serves(&pki, &gateway).await;
}

#[tokio::test]
async fn invalid_files_are_ignored() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );

    let directory = tempfile::tempdir().unwrap();
    std::fs::write(
        directory.path().join("configuration"),
        "isthmus-gateway configuration 99\n",
    )
    .unwrap();

    std::fs::write(directory.path().join("identity.pem"), "nothing").unwrap();
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    assert_serves(&pki, &gateway).await;
}

#[tokio::test]
async fn gateway_gets_certificate_of_new_cluster() {
    let pki = TestPki::new();
    let directory = tempfile::tempdir().unwrap();
    let agent = FakeAgent::start(&pki, "v1", &pki.config("west")).await;
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;
    gateway.stop(Duration::from_secs(5)).await;
    agent.kill().await;

    let agent = FakeAgent::start(&pki, "v2", &pki.config("south")).await;
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    let moved = async || {
        gateway.proxy.identity.get().is_some_and(|identity| {
            identity.id().to_string() == "spiffe://south.lab/isthmus/gateway"
        })
    };
    eventually(DEADLINE, moved).await.unwrap();
}

#[tokio::test]
async fn certificate_is_renewed_before_expiry() {
    let mut pki = TestPki::new();
    pki.gateway_lifetime = Duration::from_secs(10);

    let backend = backends::after_end("west").await;
    let mut config = pki.config("west");
    config.ingress.insert(
        port("demo/echo", 80),
        route(&["*"], false, &[backend.address]),
    );

    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    let first = gateway.proxy.identity.get().unwrap();
    let renewed = eventually(DEADLINE, async || {
        gateway
            .proxy
            .identity
            .get()
            .is_some_and(|now| now.not_after() > first.not_after())
    });

    renewed.await.unwrap();
    assert_serves(&pki, &gateway).await;
}

#[tokio::test]
async fn starting_gateway_serves_an_active_export_only_after_a_confirmation() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let echo = port("demo/echo", 80);
    let mut config = pki.config("west");
    config
        .ingress
        .insert(echo.clone(), route(&["*"], false, &[backend.address]));
    config.active_exports.services.insert(echo.service.clone());
    config.active_exports.awaits_peers = true;

    let is_held = |gateway: &TestGateway| {
        gateway.proxy.current().unwrap().config.ingress[&echo]
            .endpoints
            .is_empty()
    };
    let data = tempfile::tempdir().unwrap();
    let agent = FakeAgent::start(&pki, "asking", &config).await;
    let gateway = TestGateway::start(&agent.address, data.path()).await;
    gateway.wait_applied("asking").await;
    assert!(is_held(&gateway));

    // A later restart of the agent changes nothing.
    for (version, awaits_peers) in [
        ("confirmed", false),
        ("restarted", true),
        ("confirmed", false),
    ] {
        config.active_exports.awaits_peers = awaits_peers;
        agent.send_config(version, &config);
        gateway.wait_applied(version).await;
        gateway.ready().await;
        assert_serves(&pki, &gateway).await;
    }

    // A stored confirmation does not count, and the hold ends without an agent.
    let address = agent.address.clone();
    agent.kill().await;
    gateway.stop(Duration::from_secs(5)).await;
    let gateway = TestGateway::start(&address, data.path()).await;
    assert!(is_held(&gateway));
    eventually(3 * DEADLINE, async || !is_held(&gateway))
        .await
        .unwrap();
    assert_serves(&pki, &gateway).await;
}
