//! How a real Envoy uses connections: failures, limits, session affinity and undeclared protocols.

mod closing;
mod demand;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_harness::LocalApiServer;
use agent_ir::{Clusterset, ImportedPort, PortEndpoints};
use agent_testkit::clusterset::{config, egress, gateway_target, plain_target, port};
use agent_testkit::envoy::Envoy;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_model::AppProtocol;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::{Ca, bundles, trust_domain};
use federation_testkit::http::http_get;
use federation_testkit::namespace::in_network_namespace;
use federation_testkit::within_deadline;
use federation_trust::infra;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use crate::support::backend::{Backend, start_link};
use crate::support::peers::{closed_address, raw_server, remote_gateway};
use crate::support::workload;

/// The response of a gateway that reached no endpoint.
const UNREACHED: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nisthmus-unreached: unreachable\r\n\
    content-length: 0\r\nconnection: close\r\n\r\n";

/// An agent, an Envoy that it configures, and Envoy's HTTP proxy address. VIPs are the address of
/// that proxy.
struct Setup {
    agent: LocalApiServer,
    envoy: Envoy,
    proxy: SocketAddr,
}

impl Setup {
    async fn local(service: &'static str, listener: Arc<ImportedPort>) -> Self {
        Self::new(&[&Ca::new("east")], [(service, listener)]).await
    }

    /// The first of `cas` belongs to this cluster.
    async fn new(
        cas: &[&Ca],
        services: impl IntoIterator<Item = (&'static str, Arc<ImportedPort>)>,
    ) -> Self {
        let agent = LocalApiServer::start(cas[0]).await;
        let proxy = SocketAddr::new(unused_address(), 15001);
        let with_vip = |(service, listener): (_, Arc<ImportedPort>)| {
            (
                port(service, 80),
                ImportedPort::new(PortEndpoints {
                    vip: vec![proxy.ip()],
                    ..listener.port.clone()
                })
                .into(),
            )
        };

        let egress: BTreeMap<_, _> = services.into_iter().map(with_vip).collect();
        agent.config.set(Clusterset {
            imports: egress.into(),
            ..config(["east", "west"].into_iter().zip(cas.iter().copied()))
        });

        let envoy = start_envoy(&agent, "client", proxy).await;
        Self {
            agent,
            envoy,
            proxy,
        }
    }

    async fn get(&self, service: &str, path: &str) -> (u16, String) {
        http_get(
            self.proxy,
            &format!("{service}.demo.svc.clusterset.local"),
            path,
        )
        .await
        .unwrap()
    }
}

async fn start_envoy(agent: &LocalApiServer, node: &str, proxy: SocketAddr) -> Envoy {
    let meta = NodeMeta {
        outbound: Some(proxy),
        bind_vips: true,
        ..workload()
    };

    let envoy = agent
        .start_envoy(
            node,
            XdsProtocol::Delta,
            meta,
            &["cds", "eds", "lds", "rds"],
        )
        .await;

    envoy
        .wait_stat("listener_manager.total_listeners_warming", 0)
        .await;
    envoy.wait_stat("cluster_manager.warming_clusters", 0).await;
    // The first listeners count as active before they accept connections.
    envoy.wait_stat("listener_manager.workers_started", 1).await;
    envoy
}

fn service(
    app: AppProtocol,
    groups: impl IntoIterator<Item = Vec<SocketAddr>>,
) -> Arc<ImportedPort> {
    let groups = groups
        .into_iter()
        .map(|group| group.into_iter().map(plain_target).collect());
    egress("127.0.0.1", app, groups)
}

#[tokio::test]
async fn http2_requests_leave_a_gateway_that_the_agent_demotes() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let trusted = bundles([&east, &west]);
    let gateway_id = infra::gateway_id(&trust_domain("west"));
    let (first, _) = remote_gateway(&west, &gateway_id, trusted.clone(), "first").await;
    let (second, _) = remote_gateway(&west, &gateway_id, trusted, "second").await;
    let silent = CancellationToken::new();
    let link = start_link(first, silent.clone()).await;
    let id = port("demo/grpc", 80);
    let groups = [link, second].map(|gateway| vec![gateway_target(gateway, "west", &id)]);
    let mut grpc = egress("127.0.0.1", AppProtocol::Http2, groups);
    let setup = Setup::new(&[&east, &west], [("demo/grpc", grpc.clone())]).await;
    assert_eq!(setup.get("grpc", "/").await, (200, "first".to_owned()));

    silent.cancel();
    Arc::make_mut(&mut grpc)
        .port
        .demote(|target| target.address == link);

    let egress = [(
        id,
        ImportedPort::new(PortEndpoints {
            vip: vec![setup.proxy.ip()],
            ..grpc.port.clone()
        })
        .into(),
    )]
    .into();

    let sequence = setup.agent.config.set(Clusterset {
        imports: egress,
        ..config([("east", &east), ("west", &west)])
    });
    within_deadline(setup.agent.status.wait_applied(&setup.envoy.node, sequence)).await;
    assert_eq!(setup.get("grpc", "/").await, (200, "second".to_owned()));
}

#[tokio::test]
async fn requests_to_a_gateway_use_several_connections() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let gateway_id = infra::gateway_id(&trust_domain("west"));
    let (gateway, calls) =
        remote_gateway(&west, &gateway_id, bundles([&east, &west]), "west").await;
    let id = port("demo/grpc", 80);
    let groups = [vec![gateway_target(gateway, "west", &id)]];

    let setup = Setup::new(
        &[&east, &west],
        [("demo/grpc", egress("127.0.0.1", AppProtocol::Http2, groups))],
    )
    .await;

    for _ in 0..150 {
        assert_eq!(setup.get("grpc", "/").await.0, 200);
    }

    // A gateway selects one endpoint per connection.
    let connections = calls.lock().unwrap().len();
    assert!((3..10).contains(&connections), "{connections}");
}

#[tokio::test]
async fn clients_behind_different_envoys_use_different_endpoints() {
    let backend = Backend::start("").await;
    let endpoints = (1..=200)
        .map(|last| SocketAddr::from(([127, 0, 0, last], backend.port)))
        .collect();
    let mut sticky = service(AppProtocol::Http, [endpoints]);
    Arc::make_mut(&mut sticky).port.sticky = true;

    let setup = Setup::local("demo/echo", sticky).await;
    let host = "echo.demo.svc.clusterset.local";
    let mut used = BTreeSet::new();

    for node in ["a", "b", "c"] {
        let proxy = SocketAddr::new(unused_address(), 15001);
        let _envoy = start_envoy(&setup.agent, node, proxy).await;
        let (_, endpoint) = http_get(proxy, host, "/address").await.unwrap();

        for _ in 0..5 {
            assert_eq!(
                http_get(proxy, host, "/address").await.unwrap().1,
                endpoint,
                "{node}"
            );
        }

        used.insert(endpoint);
    }

    assert!(used.len() > 1, "{used:?}");
}

#[test]
fn protocol_is_detected_on_undeclared_ports() {
    // Envoy listens on port 80, which needs root.
    in_network_namespace(async {
        let backend = Backend::start("").await;
        let setup = Setup::local(
            "demo/web",
            service(AppProtocol::Undeclared, [vec![backend.address()]]),
        )
        .await;

        assert_eq!(
            setup.get("web", "/version").await,
            (200, "HTTP/1.1".to_owned())
        );

        let http2 = hyper_client(setup.proxy, "web.demo.svc.clusterset.local", "/version").await;
        assert_eq!(http2, (200, "HTTP/2.0".to_owned()));

        // Clients that connect to the VIP can use any protocol.
        let vip = SocketAddr::new(setup.proxy.ip(), 80);
        assert_eq!(
            http_get(vip, "anything", "/version").await.unwrap(),
            (200, "HTTP/1.1".to_owned())
        );

        // A host name may end with a dot.
        let absolute = http_get(setup.proxy, "web.demo.svc.clusterset.local.:80", "/version")
            .await
            .unwrap();
        assert_eq!(absolute.0, 200);
    });
}

/// Sends an HTTP/2 request without TLS.
async fn hyper_client(proxy: SocketAddr, host: &str, path: &str) -> (u16, String) {
    use hyper_util::rt::{TokioExecutor, TokioIo};

    let stream = TokioIo::new(TcpStream::connect(proxy).await.unwrap());
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream)
            .await
            .unwrap();
    tokio::spawn(connection);

    let request = http::Request::get(format!("http://{host}{path}"))
        .body(String::new())
        .unwrap();
    let response = client.send_request(request).await.unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(axum::body::Body::new(response.into_body()), 1_024)
        .await
        .unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[test]
fn tcp_connections_are_not_lost_while_a_target_is_down() {
    // Envoy listens on port 80, which needs root.
    in_network_namespace(async {
        let backend = Backend::start("").await;
        let targets = vec![closed_address().await, backend.address()];
        let setup = Setup::local("demo/db", service(AppProtocol::Tcp, [targets])).await;
        let vip = SocketAddr::new(setup.proxy.ip(), 80);
        for _ in 0..60 {
            assert_eq!(http_get(vip, "db", "/version").await.unwrap().0, 200);
        }
    });
}

#[tokio::test]
async fn large_upload_is_retried_at_another_target() {
    const SIZE: usize = 5 * 1024 * 1024;

    let backend = Backend::start("").await;
    let groups = [vec![raw_server(UNREACHED).await], vec![backend.address()]];
    let setup = Setup::local("demo/files", service(AppProtocol::Http, groups)).await;
    let mut stream = TcpStream::connect(setup.proxy).await.unwrap();

    let head = format!(
        "POST /size HTTP/1.1\r\nhost: files.demo.svc.clusterset.local\r\ncontent-length: {SIZE}\r\n\
         connection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&vec![b'x'; SIZE]).await.unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200 ") && response.ends_with(&SIZE.to_string()),
        "{response}"
    );
}

#[tokio::test]
async fn idle_http1_connections_are_closed_before_the_server_closes_them() {
    let backend = Backend::start("").await;
    let setup = Setup::local(
        "demo/echo",
        service(AppProtocol::Http, [vec![backend.address()]]),
    )
    .await;

    assert_eq!(setup.get("echo", "/version").await.0, 200);
    assert_eq!(backend.connections(), 1);

    setup
        .envoy
        .wait_stat("cluster.demo/echo_80.upstream_cx_idle_timeout", 1)
        .await;
}
