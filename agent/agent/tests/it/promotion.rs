//! A promotion or a revocation closes the connections of real Envoys to the former server, and the
//! agent knows when they are gone.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_harness::LocalApiServer;
use agent_harness::peer::resolver;
use agent_ir::{Clusterset, Endpoint};
use agent_testkit::clusterset::{config, egress, gateway_target, plain_target, port};
use agent_testkit::envoy::Envoy;
use agent_testkit::gateway_api::{edge, route};
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{NodeMeta, XdsStatus};
use federation_model::revocation::Holder;
use federation_model::testing::parse;
use federation_model::{ActiveCluster, AppProtocol, Revoked};
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::ca::{Ca, trust_domain};
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::svid::serial_of;
use federation_trust::{CertificateIssuer, PrivateKey, infra};
use rustls::ServerConfig;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::support::ingress::Gateway;
use crate::support::mesh::PORT;
use crate::support::sidecar::Sidecar;
use crate::support::workload;

/// An imported service whose server answers each byte with the first letter of its cluster.
struct Import {
    name: &'static str,
    address: SocketAddr,
    app: AppProtocol,
}

impl Import {
    fn new(name: &'static str, number: u16, app: AppProtocol) -> Self {
        let address = SocketAddr::new(unused_address(), number);
        Self { name, address, app }
    }

    fn set(&self, clusterset: &mut Clusterset, endpoint: Endpoint, active: Option<ActiveCluster>) {
        let mut import = egress(&self.address.ip().to_string(), self.app, [vec![endpoint]]);
        Arc::make_mut(&mut import).port.active = active;

        let id = port(&format!("demo/{}", self.name), self.address.port());
        clusterset.imports.insert(id, import);
    }

    /// With a `term`, the cluster is the active one.
    async fn serve_from(
        &self,
        clusterset: &mut Clusterset,
        cluster: &'static str,
        term: Option<u64>,
    ) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let endpoint = plain_target(listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, cluster));
            }
        });

        self.set(clusterset, endpoint, term.map(|term| claim(cluster, term)));
    }
}

fn claim(cluster: &str, term: u64) -> ActiveCluster {
    let cluster = parse(cluster);
    ActiveCluster { term, cluster }
}

async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin, cluster: &str) {
    while stream.read_u8().await.is_ok() && stream.write_u8(cluster.as_bytes()[0]).await.is_ok() {}
}

/// `None` if the connection is closed.
async fn ask(stream: &mut TcpStream) -> Option<char> {
    stream.write_u8(0).await.ok()?;
    within_deadline(stream.read_u8()).await.ok().map(char::from)
}

async fn connect(address: SocketAddr, expected: char) -> TcpStream {
    let attempt = async || {
        let mut stream = TcpStream::connect(address).await.ok()?;
        (ask(&mut stream).await? == expected).then_some(stream)
    };
    eventually(DEADLINE, attempt).await.unwrap()
}

/// Waits for what the commands wait for.
async fn wait_for_evidence(status: &XdsStatus, sequence: u64) {
    let is_done = async || {
        let progress = &status.progress()[0];
        progress.checked_sequence >= Some(sequence)
            && progress.outdated_services.is_empty()
            && !progress.is_closing
    };
    eventually(DEADLINE, is_done).await.unwrap();
}

async fn settle(agent: &LocalApiServer) {
    wait_for_evidence(&agent.status, agent.config.current().unwrap().sequence).await;
}

#[tokio::test]
async fn sidecar_closes_connections_from_before_the_annotation() {
    promote_after_annotation(Sidecar::start().await, AppProtocol::Undeclared).await;
}

/// Telemetry renames the filter chains. This Envoy also filters its statistics, as that of a pod.
#[tokio::test]
async fn sidecar_with_telemetry_closes_connections_from_before_the_annotation() {
    promote_after_annotation(Sidecar::start_with(Some(&[])).await, AppProtocol::Tcp).await;
}

async fn promote_after_annotation(mut sidecar: Sidecar, app: AppProtocol) {
    let db = Import::new("db", PORT, app);
    db.serve_from(&mut sidecar.gateways, "east", None).await;
    sidecar.publish(&[]).await;
    let mut older = connect(db.address, 'e').await;

    db.serve_from(&mut sidecar.gateways, "east", Some(0)).await;
    sidecar.publish(&[]).await;
    let mut newer = connect(db.address, 'e').await;
    settle(&sidecar.agent).await;
    assert_eq!(ask(&mut older).await, Some('e'));

    db.serve_from(&mut sidecar.gateways, "west", Some(1)).await;
    sidecar.publish(&[]).await;
    settle(&sidecar.agent).await;
    assert_eq!([ask(&mut older).await, ask(&mut newer).await], [None, None]);
    connect(db.address, 'w').await;
}

#[tokio::test]
async fn sidecar_closes_only_the_connections_to_a_remote_old_primary() {
    let mut sidecar = Sidecar::start().await;
    let db = Import::new("db", PORT, AppProtocol::Tcp);
    let cache = Import::new("cache", PORT, AppProtocol::Tcp);
    db.serve_from(&mut sidecar.gateways, "west", Some(1)).await;
    cache.serve_from(&mut sidecar.gateways, "east", None).await;
    sidecar.publish(&[]).await;
    let mut old = connect(db.address, 'w').await;
    let mut unrelated = connect(cache.address, 'e').await;

    // A repeated promotion of the active cluster.
    db.serve_from(&mut sidecar.gateways, "west", Some(2)).await;
    sidecar.publish(&[]).await;
    settle(&sidecar.agent).await;
    assert_eq!(ask(&mut old).await, Some('w'));

    db.serve_from(&mut sidecar.gateways, "south", Some(3)).await;
    sidecar.publish(&[]).await;
    let mut new = connect(db.address, 's').await;
    settle(&sidecar.agent).await;
    assert_eq!(ask(&mut old).await, None);
    assert_eq!(ask(&mut new).await, Some('s'));
    assert_eq!(ask(&mut unrelated).await, Some('e'));
}

#[tokio::test]
async fn sidecar_ends_an_http_stream_to_the_old_primary() {
    let mut sidecar = Sidecar::start().await;
    let api = Import::new("api", PORT, AppProtocol::Http);
    let east = plain_target(sidecar.start_pod("east").await);
    let west = plain_target(sidecar.start_pod("west").await);
    api.set(&mut sidecar.gateways, east, Some(claim("east", 0)));
    sidecar.publish(&[]).await;

    let mut stream = TcpStream::connect(api.address).await.unwrap();
    let request = b"GET /slow HTTP/1.1\r\nhost: api\r\n\r\n";
    stream.write_all(request).await.unwrap();
    within_deadline(sidecar.received.recv()).await.unwrap();

    api.set(&mut sidecar.gateways, west, Some(claim("west", 1)));
    sidecar.publish(&[]).await;
    let _closed = within_deadline(stream.read_to_end(&mut Vec::new())).await;
    settle(&sidecar.agent).await;
}

#[tokio::test]
async fn ingress_gateway_closes_only_the_connections_to_the_old_primary() {
    let mut gateway = Gateway::start().await;
    let db = Import::new("db", PORT, AppProtocol::Tcp);
    let cache = Import::new("cache", PORT, AppProtocol::Tcp);
    let ports = [unused_port(), unused_port()];
    let listener = |port| json!({"port": port, "protocol": "TCP"});
    let resources = [
        edge([listener(ports[0]), listener(ports[1])]),
        tcp_route("l0", "db"),
        tcp_route("l1", "cache"),
    ];

    db.serve_from(&mut gateway.gateways, "east", None).await;
    cache.serve_from(&mut gateway.gateways, "east", None).await;
    gateway.apply(&resources).await;
    let mut old = connect(gateway.at(ports[0]), 'e').await;
    let mut unrelated = connect(gateway.at(ports[1]), 'e').await;

    db.serve_from(&mut gateway.gateways, "east", Some(0)).await;
    gateway.apply(&resources).await;
    settle(&gateway.agent).await;
    assert_eq!(ask(&mut old).await, Some('e'));

    db.serve_from(&mut gateway.gateways, "west", Some(1)).await;
    gateway.apply(&resources).await;
    settle(&gateway.agent).await;
    assert_eq!(ask(&mut old).await, None);
    assert_eq!(ask(&mut unrelated).await, Some('e'));
    connect(gateway.at(ports[0]), 'w').await;
}

/// From a listener to an import.
fn tcp_route(listener: &str, name: &str) -> Value {
    let backend = json!({"group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": name, "port": PORT});
    let mut route = route("TCPRoute", "*", json!([{"backendRefs": [backend]}]));
    route["metadata"]["name"] = name.into();
    route["spec"]["parentRefs"][0]["sectionName"] = listener.into();
    route
}

async fn start_standalone(agent: &LocalApiServer) -> Envoy {
    let meta = NodeMeta {
        bind_vips: true,
        ..workload()
    };
    agent
        .start_envoy("client", XdsProtocol::Delta, meta, &["lds"])
        .await
}

#[tokio::test]
async fn standalone_envoy_follows_a_promotion_that_it_has_missed() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east)]);
    let db = Import::new("db", unused_port().get(), AppProtocol::Tcp);
    db.serve_from(&mut config, "east", Some(0)).await;
    agent.config.set(config.clone());
    let envoy = start_standalone(&agent).await;
    let mut old = connect(db.address, 'e').await;

    let agent = agent.restart(&east).await;
    db.serve_from(&mut config, "west", Some(1)).await;
    let sequence = agent.config.set(config.clone());
    within_deadline(agent.status.wait_applied(&envoy.node, sequence)).await;
    settle(&agent).await;
    assert_eq!(ask(&mut old).await, None);

    // The next agent closes nothing.
    let mut new = connect(db.address, 'w').await;
    let agent = agent.restart(&east).await;
    let sequence = agent.config.set(config);
    within_deadline(agent.status.wait_applied(&envoy.node, sequence)).await;
    settle(&agent).await;
    assert_eq!(ask(&mut new).await, Some('w'));
}

/// Serves an import from a gateway of west. Returns what blocks that gateway by its serial number.
async fn serve_from_gateway(db: &Import, west: &Ca, config: &mut Clusterset) -> Revoked {
    let gateway = infra::gateway_id(&trust_domain("west"));
    let identity = west.issuer().issue_identity(&gateway).unwrap();
    let key = PrivateKey::from_pem(&identity.to_pem().1).unwrap();
    let tls = ServerConfig::builder()
        .with_no_client_auth()
        .with_cert_resolver(resolver(&(identity.chain().to_vec(), key)));
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();

    let id = port("demo/db", db.address.port());
    let endpoint = gateway_target(listener.local_addr().unwrap(), "west", &id);
    db.set(config, endpoint, None);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await {
                tokio::spawn(answer(stream, "west"));
            }
        }
    });

    let holder = Holder::from_serial(&serial_of(&identity.chain()[0]).unwrap()).unwrap();
    Revoked::Certificate(holder.all_servers())
}

fn revoke_in_west(config: &mut Clusterset, what: Revoked) {
    let bundles = &mut Arc::make_mut(&mut config.trust).bundles;
    let bundle = bundles.get_mut(&trust_domain("west")).unwrap();
    bundle.revoked.insert(what);
}

#[tokio::test]
async fn envoy_leaves_a_server_that_is_blocked_for_its_serial_number() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east), ("west", &west)]);
    let db = Import::new("db", unused_port().get(), AppProtocol::Tcp);
    let block = serve_from_gateway(&db, &west, &mut config).await;
    agent.config.set(config.clone());
    let _envoy = start_standalone(&agent).await;
    let mut open = connect(db.address, 'w').await;

    revoke_in_west(&mut config, block);
    agent.config.set(config);
    settle(&agent).await;
    assert_eq!(ask(&mut open).await, None);
}

#[tokio::test]
async fn envoy_follows_a_revocation_that_it_has_missed() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east), ("west", &west)]);
    let db = Import::new("db", unused_port().get(), AppProtocol::Tcp);
    let block = serve_from_gateway(&db, &west, &mut config).await;
    agent.config.set(config.clone());
    let envoy = start_standalone(&agent).await;
    let mut open = connect(db.address, 'w').await;

    // The next agent closes nothing for a revocation that the Envoy has seen.
    let other = Revoked::Identity(parse(&format!(
        "spiffe://{}/ns/a/sa/b",
        trust_domain("west")
    )));
    revoke_in_west(&mut config, other);
    agent.config.set(config.clone());
    settle(&agent).await;
    let agent = agent.restart(&east).await;
    let sequence = agent.config.set(config.clone());
    within_deadline(agent.status.wait_applied(&envoy.node, sequence)).await;
    settle(&agent).await;
    assert_eq!(ask(&mut open).await, Some('w'));

    let agent = agent.restart(&east).await;
    revoke_in_west(&mut config, block);
    let sequence = agent.config.set(config);
    within_deadline(agent.status.wait_applied(&envoy.node, sequence)).await;
    settle(&agent).await;
    assert_eq!(ask(&mut open).await, None);
}
