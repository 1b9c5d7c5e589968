//! Clients that pause before they send to a pod with a waypoint, on a port without a declared
//! protocol. The waypoint is a fake.

use std::sync::Arc;

use agent_data_plane::DETECTION_TIME;
use federation_model::testing::parse;
use federation_testkit::ca::bundles;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::SharedIdentity;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::host::{Host, is_open};
use super::{Mesh, WEB, WEB_SERVICE, isolated, service};
use crate::waypoints::{ENVOY, cluster};

const REQUEST: &str = "GET / HTTP/1.1\r\n\r\n";
/// The beginning of the PROXY header, which only the waypoint receives.
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

fn listen(host: &Host, address: &str) -> TcpListener {
    let socket = host.network.enter(TcpSocket::new_v4).unwrap();
    socket.bind(parse(address)).unwrap();
    socket.listen(128).unwrap()
}

/// Gives `web` a waypoint that returns all that it receives.
async fn start_waypoint(mesh: &mut Mesh) {
    let tls = server_config(ServerTls {
        identity: SharedIdentity::new(mesh.ca.identity("spiffe://east.lab/ns/demo/sa/way-isthmus")),
        bundles: bundles([&mesh.ca]),
        client_auth: ClientAuth::Required,
        authorize: Arc::new(AllowAll),
        alpn: Vec::new(),
    });

    let listener = listen(&mesh.outsider, ENVOY);
    let acceptor = TlsAcceptor::from(tls.unwrap());

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            tokio::spawn(async move {
                let (mut reader, mut writer) = tokio::io::split(handshake.await?);
                tokio::io::copy(&mut reader, &mut writer).await
            });
        }
    });

    mesh.cluster = cluster(service(
        "web",
        "10.96.0.1",
        ("undeclared", 80),
        &[parse(WEB)],
    ));

    mesh.apply([]);
    let is_used = async || reaches_waypoint(connect(&mesh.outsider, WEB).await).await;
    eventually(DEADLINE, is_used).await.unwrap();
}

async fn connect(client: &Host, address: &str) -> TcpStream {
    client
        .network
        .enter(TcpSocket::new_v4)
        .unwrap()
        .connect(parse(address))
        .await
        .unwrap()
}

async fn reaches_waypoint(mut stream: TcpStream) -> bool {
    stream.write_all(REQUEST.as_bytes()).await.unwrap();

    let mut response = Vec::new();
    while !response.ends_with(REQUEST.as_bytes()) {
        assert_ne!(
            within_deadline(stream.read_buf(&mut response))
                .await
                .unwrap(),
            0
        );
    }

    response.starts_with(SIGNATURE)
}

/// The connection stays open and silent until the first detection has ended.
async fn assert_silent(stream: &mut TcpStream) {
    timeout(DETECTION_TIME * 3, stream.read_u8())
        .await
        .unwrap_err();
}

#[test]
fn request_of_a_slow_client_reaches_the_waypoint() {
    isolated(async |mut mesh| {
        start_waypoint(&mut mesh).await;

        for (client, address) in [
            (&mesh.outsider, WEB),
            (&mesh.db, WEB),
            (&mesh.db, WEB_SERVICE),
        ] {
            let mut stream = connect(client, address).await;
            assert_silent(&mut stream).await;
            assert!(reaches_waypoint(stream).await, "{address}");
        }
    });
}

#[test]
fn other_protocols_reach_a_pod_with_a_waypoint() {
    const GREETING: &str = "10.0.0.1:7000";

    isolated(async |mut mesh| {
        start_waypoint(&mut mesh).await;
        let server = listen(&mesh.web, GREETING);

        for client in [&mesh.outsider, &mesh.db] {
            let mut stream = connect(client, WEB).await;
            assert_silent(&mut stream).await;
            assert!(is_open(&mut stream).await && is_open(&mut stream).await);

            let mut stream = connect(client, GREETING).await;
            let (mut accepted, _) = within_deadline(server.accept()).await.unwrap();
            accepted.write_u8(b'h').await.unwrap();
            assert_eq!(within_deadline(stream.read_u8()).await.unwrap(), b'h');
        }
    });
}
