//! Only the addresses that the agent lists may use imports.

use std::net::SocketAddr;
use std::time::Duration;

use agent_api::gateway::AddressChanges;
use east_west_gateway_gateway::config::{Config, Egress, Limits};
use federation_testkit::eventually;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::backends::{self, Backend};
use crate::fixture::{DEADLINE, TestGateway, TestPki, local, outbound, port};
use crate::relays::is_echoed;
use crate::sessions::{Running, start};
use crate::strangers::peers::connect_from;
use federation_testkit::addresses::unused_address;

/// An import with TCP and UDP. The agent lists `127.0.0.2/31`, and the configuration file allows
/// `127.0.0.8`.
struct Importer {
    east: Running,
    import: SocketAddr,
    udp_endpoint: UdpSocket,
    _backend: Backend,
}

impl Importer {
    async fn start(limits: Limits) -> Self {
        let pki = TestPki::new();
        let backend = backends::echo().await;
        let udp_endpoint = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let import = SocketAddr::new(unused_address(), 18_080);
        let listener = |endpoint| outbound(import.ip(), vec![vec![local(endpoint)]]);
        let mut config = pki.config("east");
        config
            .egress
            .insert(port("demo/echo", import.port()), listener(backend.address));
        config.udp_egress.insert(
            port("demo/echo", import.port()),
            listener(udp_endpoint.local_addr().unwrap()),
        );

        let egress = Egress {
            allow_from: vec!["127.0.0.8/32".parse().unwrap()],
            ..Egress::default()
        };
        let east = start(&pki, &config, |settings| Config {
            egress,
            limits,
            ..settings
        })
        .await;
        let importer = Self {
            east,
            import,
            udp_endpoint,
            _backend: backend,
        };
        importer.change("127.0.0.2/31", None);
        importer
            .east
            .gateway
            .wait_for_metric("isthmus_gateway_imports_restricted 1")
            .await;
        importer
    }

    fn change(&self, added: &str, removed: Option<&str>) {
        let removed = removed.into_iter().map(str::to_owned).collect();
        self.east.agent.addresses.send_replace(AddressChanges {
            is_complete: true,
            added: vec![added.to_owned()],
            removed,
            ..AddressChanges::default()
        });
    }

    async fn serves(&self, host: u8) -> bool {
        is_echoed(&mut connect_from(host, self.import).await).await
    }

    async fn send_datagram(&self, host: u8) {
        let socket = UdpSocket::bind(SocketAddr::from(([127, 0, 0, host], 0)))
            .await
            .unwrap();
        socket.send_to(&[host], self.import).await.unwrap();
    }

    async fn next_sender(&self) -> u8 {
        let mut host = [0];
        timeout(DEADLINE, self.udp_endpoint.recv(&mut host))
            .await
            .unwrap()
            .unwrap();
        host[0]
    }
}

#[tokio::test]
async fn gateway_denies_and_reports_other_addresses() {
    let importer = Importer::start(Limits {
        handshake_seconds: 1,
        ..Limits::default()
    })
    .await;
    importer.send_datagram(4).await;
    for (host, is_served) in [(3, true), (8, true), (4, false)] {
        assert_eq!(importer.serves(host).await, is_served, "{host}");
    }

    importer
        .east
        .gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"not_local\"} 2")
        .await;
    importer.send_datagram(2).await;
    assert_eq!(importer.next_sender().await, 2);
    importer
        .east
        .agent
        .report(|report| {
            report
                .problems
                .iter()
                .any(|problem| problem.contains("127.0.0.4"))
        })
        .await;

    importer.change("127.0.0.4/32", Some("127.0.0.2/31"));
    eventually(DEADLINE, async || importer.serves(4).await)
        .await
        .unwrap();
    assert!(!importer.serves(3).await);
}

#[tokio::test]
async fn new_pod_waits_for_its_address_without_a_permit() {
    let importer = Importer::start(Limits {
        max_connections: 3,
        handshake_seconds: 600,
        ..Limits::default()
    })
    .await;
    let mut waiting = Vec::new();
    for host in [4, 5, 6, 6, 6] {
        waiting.push(connect_from(host, importer.import).await);
    }
    importer.send_datagram(4).await;
    assert!(importer.serves(2).await);

    importer.change("127.0.0.4/32", None);
    assert!(is_echoed(&mut waiting[0]).await);
    assert_eq!(importer.next_sender().await, 4);
}

#[tokio::test]
async fn gateway_keeps_the_last_list_without_its_agent_and_after_a_restart() {
    let limits = Limits {
        handshake_seconds: 1,
        ..Limits::default()
    };
    let importer = Importer::start(limits).await;
    let assert_restricted = async || {
        assert!(!is_echoed(&mut connect_from(4, importer.import).await).await);
        assert!(is_echoed(&mut connect_from(2, importer.import).await).await);
    };
    let Running {
        gateway,
        agent,
        directory,
    } = importer.east;

    agent.addresses.send_replace(AddressChanges::default());
    assert_restricted().await;

    eventually(DEADLINE, async || {
        directory.path().join("local-addresses").exists()
    })
    .await
    .unwrap();
    let agent_address = agent.address.clone();
    agent.kill().await;
    assert_restricted().await;

    gateway.stop(Duration::ZERO).await;
    let restarted = TestGateway::start_with(&agent_address, directory.path(), limits).await;
    restarted.wait_applied("v1").await;
    assert_restricted().await;
}
