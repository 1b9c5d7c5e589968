//! Connections to the API port and the HTTPS ports.

use std::io::Read;
use std::net::TcpStream;
use std::sync::Arc;

use federation_trust::authorize::FederationServers;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use rustls::{ClientConnection, StreamOwned};

use super::*;

/// Completes a TLS handshake without a certificate, and sends nothing.
async fn wait_until_closed(federation: &Federation, address: &str, protocol: &[u8]) {
    let authorize = Arc::new(FederationServers { clusterset: None });
    let server = ServerAuth::Bundles {
        bundles: federation.bundles.clone(),
        authorize,
    };

    let tls = client_config(ClientTls {
        identity: None,
        server,
        alpn: vec![protocol.to_vec()],
    })
    .unwrap();

    let tcp = TcpStream::connect(address).unwrap();
    tcp.set_read_timeout(Some(LONG)).unwrap();

    let tls = ClientConnection::new(tls, "server.test".try_into().unwrap()).unwrap();
    let read = move || StreamOwned::new(tls, tcp).read_to_end(&mut Vec::new());
    let error = tokio::task::spawn_blocking(read)
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn server_closes_only_connections_without_a_certificate() {
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let mut publisher = Publisher::open(federation.agent(leader, "east"))
        .await
        .unwrap();
    publisher.commit(Request::Hello(hello("east", '1'))).await;
    let mut east = Watcher::open(federation.agent(leader, "east"), FederationView::default())
        .await
        .unwrap();
    east.next_progress().await.unwrap();

    wait_until_closed(&federation, &federation.servers[leader].api, b"h2").await;

    let mut west = Publisher::open(federation.agent(leader, "west"))
        .await
        .unwrap();
    let revision = west.commit(Request::Hello(hello("west", '2'))).await;
    east.wait_for_revision(revision).await;
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn https_ports_close_silent_connections_but_not_those_of_an_operator() {
    let federation = Federation::start().await;
    let [bundles, dashboard] = [
        federation.servers[0].bundles,
        federation.servers[0].dashboard,
    ]
    .map(|address| address.to_string());
    let link = federation
        .admin(0)
        .open_dashboard(wire::OpenDashboardRequest {})
        .await
        .unwrap()
        .into_inner();
    let browser = reqwest::Client::builder()
        .danger_accept_invalid_certs(true)
        .build()
        .unwrap();
    let api = format!("https://{dashboard}/dashboard/api/v1");
    let sign_in = browser
        .post(format!("{api}/session"))
        .json(&serde_json::json!({"link": link.secret}));
    let signed_in = sign_in.send().await.unwrap();
    let cookie = signed_in.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split(';')
        .next()
        .unwrap();
    let mut events = browser
        .get(format!("{api}/live"))
        .header("cookie", cookie)
        .send()
        .await
        .unwrap();

    let closed = |address| wait_until_closed(&federation, address, b"http/1.1");
    tokio::join!(closed(&bundles), closed(&dashboard));

    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let registered = async || {
        let node = &federation.servers[0].node;
        node.read(|state, _| state.clusters().next().map(|_| state.audit().last()))
    };
    let expected = format!("\"audit\":{},", eventually(LONG, registered).await.unwrap());
    let mut received = String::new();
    while !received.contains(&expected) {
        received.push_str(&String::from_utf8_lossy(
            &events.chunk().await.unwrap().unwrap(),
        ));
    }
    drop(events);
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invented_tokens_do_not_keep_a_cluster_from_joining() {
    let federation = Federation::start().await;
    let token = federation.token("east").await;
    let key = PrivateKey::generate().unwrap();
    let server = federation.follower().await;
    let invented = JoinTokenText::generate("east".parse().unwrap(), federation.ca.fingerprint());
    let mut flood = tokio::task::JoinSet::new();

    for client in (0..24).map(|_| federation.anonymous(server)) {
        for mut client in std::iter::repeat_n(client, 4) {
            let request = join_request(&invented, "east", &key);
            flood.spawn(async move { while client.join(request.clone()).await.is_err() {} });
        }
    }

    let is_full = async || federation.servers[server].metrics.refusal_count("busy") > 0;
    eventually(LONG, is_full).await.unwrap();

    federation
        .anonymous(server)
        .join(join_request(&token, "east", &key))
        .await
        .unwrap();

    flood.shutdown().await;
    federation.stop().await;
}
