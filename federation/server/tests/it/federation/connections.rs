//! Connections to the API port.

use std::io::Read;
use std::net::TcpStream;
use std::sync::Arc;

use federation_trust::authorize::FederationServers;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use rustls::{ClientConnection, StreamOwned};

use super::*;

#[tokio::test]
async fn server_closes_only_connections_without_a_certificate() {
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let mut publisher = Publisher::open(federation.agent(leader, "east")).await.unwrap();
    publisher.commit(Request::Hello(hello("east", '1'))).await;
    let mut east = Watcher::open(federation.agent(leader, "east"), FederationView::default()).await.unwrap();
    east.next_progress().await.unwrap();

    let authorize = Arc::new(FederationServers { clusterset: None });
    let server = ServerAuth::Bundles { bundles: federation.bundles.clone(), authorize };
    let tls = client_config(ClientTls { identity: None, server, alpn: vec![b"h2".to_vec()] }).unwrap();
    let tcp = TcpStream::connect(&federation.servers[leader].api).unwrap();
    tcp.set_read_timeout(Some(LONG)).unwrap();
    let tls = ClientConnection::new(tls, "server.test".try_into().unwrap()).unwrap();
    let read = move || StreamOwned::new(tls, tcp).read_to_end(&mut Vec::new());
    let error = tokio::task::spawn_blocking(read).await.unwrap().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);

    let mut west = Publisher::open(federation.agent(leader, "west")).await.unwrap();
    let revision = west.commit(Request::Hello(hello("west", '2'))).await;
    east.wait_for_revision(revision).await;
    federation.stop().await;
}
