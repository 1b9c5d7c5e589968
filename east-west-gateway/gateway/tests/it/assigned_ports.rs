//! Egress on ports of the gateway's own addresses, as on Kubernetes, where kube-proxy forwards the
//! VIPs.

use std::num::NonZeroU16;
use std::time::Instant;

use agent_data_plane::{EgressListener, GatewayConfig, Target};
use east_west_gateway_gateway::config::{Config, Egress};
use tokio::net::{TcpListener, TcpStream};

use crate::backends;
use crate::clients::send_and_read;
use crate::fake_agent::FakeAgent;
use crate::fixture::{TestGateway, TestPki, gateway_config, local, outbound, port};
use federation_testkit::addresses::unused_address;

fn listening(listen: u16, groups: Vec<Vec<Target>>) -> EgressListener {
    EgressListener {
        listen_port: NonZeroU16::new(listen),
        ..outbound("240.240.0.5".parse().unwrap(), groups)
    }
}

/// Starts a gateway whose egress listens on a loopback address that only this test uses.
async fn start(
    agent: &FakeAgent,
    directory: &std::path::Path,
    own: std::net::IpAddr,
) -> TestGateway {
    let config = Config {
        egress: Egress {
            listen: vec![own],
            ..Egress::default()
        },
        ..gateway_config(&agent.address, directory)
    };
    TestGateway::start_with_config(&config).await
}

#[tokio::test]
async fn import_is_served_on_assigned_port() {
    let pki = TestPki::new();
    let one = backends::after_end("one").await;
    let two = backends::after_end("two").await;
    let own = unused_address();
    let mut config = pki.config("east");
    config.egress.insert(
        port("demo/one", 80),
        listening(16_001, vec![vec![local(one.address)]]),
    );
    config.egress.insert(
        port("demo/two", 80),
        listening(16_002, vec![vec![local(two.address)]]),
    );
    config
        .egress
        .insert(port("demo/none", 80), listening(16_003, vec![]));
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = start(&agent, directory.path(), own).await;
    // A ready gateway has opened its listeners.
    gateway.ready().await;
    let call = async |port: u16| {
        let mut stream = TcpStream::connect((own, port)).await.unwrap();
        send_and_read(&mut stream, "x").await
    };
    assert_eq!(call(16_001).await.unwrap(), "one:x");
    assert_eq!(call(16_002).await.unwrap(), "two:x");
    assert!(
        TcpStream::connect((own, 16_003)).await.is_err(),
        "connection without endpoints was accepted"
    );
    gateway
        .wait_for_metric("isthmus_gateway_egress_listeners{state=\"listening\"} 2")
        .await;

    // Two services swap their ports.
    config.egress.insert(
        port("demo/one", 80),
        listening(16_002, vec![vec![local(one.address)]]),
    );
    config.egress.insert(
        port("demo/two", 80),
        listening(16_001, vec![vec![local(two.address)]]),
    );
    config.egress.remove(&port("demo/none", 80));
    agent.send_config("v2", &config);
    gateway.wait_applied("v2").await;
    assert_eq!(call(16_001).await.unwrap(), "two:x");
    assert_eq!(call(16_002).await.unwrap(), "one:x");
    assert!(
        TcpStream::connect((own, 16_003)).await.is_err(),
        "the listener is still open"
    );

    // A port in use affects only its own import.
    let _holder = TcpListener::bind((own, 16_004)).await.unwrap();
    config.egress.insert(
        port("demo/three", 80),
        listening(16_004, vec![vec![local(one.address)]]),
    );
    agent.send_config("v3", &config);
    let report = agent.report(|report| report.version == "v3").await;
    assert!(
        report.problems[0].contains("demo/three:80"),
        "{:?}",
        report.problems
    );
    gateway
        .wait_for_metric("isthmus_gateway_egress_listeners{state=\"failed\"} 1")
        .await;
    assert_eq!(call(16_001).await.unwrap(), "two:x");
}

/// Prints how long it takes to open, change and close the listeners of a large clusterset.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_change_among_two_thousand_listeners() {
    const LISTENERS: u16 = 2_000;
    let pki = TestPki::new();
    let backend = backends::after_end("here").await;
    let own = unused_address();
    let import = |n: u16| listening(20_000 + n, vec![vec![local(backend.address)]]);
    let mut config: GatewayConfig = pki.config("east");
    config.egress = (0..LISTENERS)
        .map(|n| (port(&format!("demo/s{n}"), 80), import(n)))
        .collect();
    let agent = FakeAgent::start(&pki, "v0", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let begun = Instant::now();
    let gateway = start(&agent, directory.path(), own).await;
    gateway.ready().await;
    gateway.wait_applied("v0").await;
    println!("{LISTENERS} listeners opened in {:?}", begun.elapsed());
    gateway
        .wait_for_metric(&format!(
            "isthmus_gateway_egress_listeners{{state=\"listening\"}} {LISTENERS}"
        ))
        .await;
    let mut stream = TcpStream::connect((own, 20_000 + LISTENERS - 1))
        .await
        .unwrap();
    assert_eq!(send_and_read(&mut stream, "x").await.unwrap(), "here:x");

    let moving = port("demo/s7", 80);
    for n in 1..=5_u16 {
        let version = format!("v{n}");
        config.egress.insert(moving.clone(), import(LISTENERS + n));

        let begun = Instant::now();
        agent.send_config(&version, &config);
        gateway.wait_applied(&version).await;
        println!(
            "one of {LISTENERS} listeners moved in {:?}",
            begun.elapsed()
        );

        TcpStream::connect((own, 20_000 + LISTENERS + n))
            .await
            .unwrap();
    }
    config.egress.clear();
    let begun = Instant::now();
    agent.send_config("v9", &config);
    gateway.wait_applied("v9").await;
    println!("{LISTENERS} listeners closed in {:?}", begun.elapsed());
    assert!(TcpStream::connect((own, 20_000)).await.is_err());
}
