//! The gateway applies the policies of a local Service to the clients of the import with its name.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::GatewayConfig;
use agent_data_plane::client_filter::{ClientFilter, ClientSet, FiltersByPort, PortFilters};
use east_west_gateway_gateway::config::{Config, Limits};
use federation_testkit::addresses::unused_address;
use federation_testkit::eventually;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::backends::{self, Backend};
use crate::fixture::{DEADLINE, TestPki, local, outbound, port, route, through_gateway};
use crate::relays::is_echoed;
use crate::sessions::{Running, start};
use crate::strangers::peers::connect_from;

const GROUP: u32 = 7;
const FRIEND: u8 = 2;
const STRANGER: u8 = 3;

/// East imports a TCP and a UDP port from west. Only `FRIEND` is in the group that may use them.
struct Importer {
    east: Running,
    config: GatewayConfig,
    import: SocketAddr,
    udp_endpoint: UdpSocket,
    backend: Backend,
    _west: Running,
}

fn host(number: u8) -> IpAddr {
    [127, 0, 0, number].into()
}

fn only_group() -> ClientFilter {
    ClientFilter(vec![ClientSet {
        pods: Some(GROUP),
        ..ClientSet::default()
    }])
}

impl Importer {
    async fn start(handshake_seconds: u64) -> Self {
        let pki = TestPki::new();
        let backend = backends::echo().await;
        let udp_endpoint = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let import = SocketAddr::new(unused_address(), 18_080);
        let id = port("demo/echo", import.port());

        let mut config = pki.config("west");
        let export = |endpoint| route(&["*"], false, &[endpoint]);
        config.ingress.insert(id.clone(), export(backend.address));
        let udp_export = export(udp_endpoint.local_addr().unwrap());
        config.udp_ingress.insert(id.clone(), udp_export);
        let west = start(&pki, &config, |settings| settings).await;

        let target = through_gateway(west.gateway.addresses.ingress, "west", &id);
        let listener = outbound(import.ip(), vec![vec![target]]);
        let filters = PortFilters {
            remote: only_group(),
            ..PortFilters::default()
        };

        let mut config = pki.config("east");
        config.egress.insert(id.clone(), listener.clone());
        config.udp_egress.insert(id.clone(), listener);
        config.clients.tcp = Arc::new(FiltersByPort::from([(id, filters)]));
        config.clients.udp = Arc::clone(&config.clients.tcp);
        config.clients.groups = [(host(FRIEND), Arc::new([GROUP].into()))].into();

        let limits = Limits {
            handshake_seconds,
            ..Limits::default()
        };
        Self {
            east: start(&pki, &config, |settings| Config { limits, ..settings }).await,
            config,
            import,
            udp_endpoint,
            backend,
            _west: west,
        }
    }

    async fn apply(&self, version: &str) {
        self.east.agent.send_config(version, &self.config);
        self.east.gateway.wait_applied(version).await;
    }

    async fn connect(&self, number: u8) -> TcpStream {
        connect_from(number, self.import).await
    }

    async fn send_datagram(&self, number: u8) {
        let socket = UdpSocket::bind((host(number), 0)).await.unwrap();
        socket.send_to(&[number], self.import).await.unwrap();
    }

    async fn next_sender(&self) -> u8 {
        let mut number = [0];
        let received = timeout(DEADLINE, self.udp_endpoint.recv(&mut number));
        received.await.unwrap().unwrap();
        number[0]
    }
}

#[tokio::test]
async fn only_admitted_clients_reach_another_cluster() {
    let importer = Importer::start(1).await;

    importer.send_datagram(STRANGER).await;
    assert!(!is_echoed(&mut importer.connect(STRANGER).await).await);
    let denials = "isthmus_gateway_refused_total{reason=\"policy_denied\"} 2";
    importer.east.gateway.wait_for_metric(denials).await;

    assert!(is_echoed(&mut importer.connect(FRIEND).await).await);
    importer.send_datagram(FRIEND).await;
    assert_eq!(importer.next_sender().await, FRIEND);
}

#[tokio::test]
async fn policy_change_closes_the_connections_that_it_denies() {
    let mut importer = Importer::start(1).await;
    let mut open = importer.connect(FRIEND).await;
    assert!(is_echoed(&mut open).await);
    importer.send_datagram(FRIEND).await;
    importer.next_sender().await;

    importer.config.clients.groups.clear();
    importer.apply("v2").await;

    let is_closed = async || !is_echoed(&mut open).await;
    eventually(DEADLINE, is_closed).await.unwrap();
    let closed = "isthmus_gateway_ended_total{reason=\"no_longer_allowed\"} 2";
    importer.east.gateway.wait_for_metric(closed).await;
}

#[tokio::test]
async fn new_pod_waits_for_its_group() {
    let mut importer = Importer::start(600).await;
    let mut waiting = importer.connect(STRANGER).await;
    assert!(is_echoed(&mut importer.connect(FRIEND).await).await);

    let groups = &mut importer.config.clients.groups;
    groups.insert(host(STRANGER), Arc::new([GROUP].into()));
    importer.apply("v2").await;
    assert!(is_echoed(&mut waiting).await);
}

#[tokio::test]
async fn local_targets_have_a_filter_of_their_own() {
    let mut importer = Importer::start(1).await;
    let id = port("demo/echo", importer.import.port());
    let targets = vec![vec![local(importer.backend.address)]];
    let listener = outbound(importer.import.ip(), targets);
    importer.config.egress.insert(id.clone(), listener);
    importer.apply("v2").await;
    assert!(is_echoed(&mut importer.connect(STRANGER).await).await);

    let filters = Arc::make_mut(&mut importer.config.clients.tcp);
    filters.get_mut(&id).unwrap().local = only_group();
    importer.apply("v3").await;
    assert!(!is_echoed(&mut importer.connect(STRANGER).await).await);
    assert!(is_echoed(&mut importer.connect(FRIEND).await).await);
}
