//! A gateway behind a load balancer that sends the PROXY protocol.

use std::net::SocketAddr;

use east_west_gateway_gateway::config::{Config, Limits};
use east_west_gateway_route::RefusalReason;
use federation_testkit::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::backends;
use crate::clients::TestClient;
use crate::fixture::{DEADLINE, TestPki, port, route};
use crate::relays::is_echoed;
use crate::sessions::{start, west};
use crate::strangers::peers::{Stranger, connect_from, read_until_closed};
use federation_testkit::addresses::unused_address;

const CLIENT: &str = "spiffe://east.lab/ns/demo/sa/client";
const LOCAL: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

#[tokio::test]
async fn clients_of_haproxy_have_their_own_address_and_share() {
    if Command::new("haproxy").arg("-v").output().await.is_err() {
        federation_testkit::skip("it needs HAProxy: run `make network-tools`");
        return;
    }

    let pki = TestPki::new();
    let backend = backends::echo().await;
    let echo = port("demo/echo", 80);
    let mut config = pki.config("west");
    config
        .ingress
        .get_or_insert_with(&echo, || route(&["*"], false, &[backend.address]))
        .proxy_protocol = true;
    let limits = Limits {
        max_handshakes: 8,
        handshake_seconds: 600,
        ..Limits::default()
    };

    for option in ["send-proxy", "send-proxy-v2 proxy-v2-options crc32c"] {
        let west = start(&pki, &config, |settings| Config {
            proxy_protocol: true,
            proxy_protocol_from: vec!["127.0.0.0/8".parse().unwrap()],
            limits,
            ..settings
        })
        .await;
        let public = SocketAddr::new(unused_address(), 18_443);
        let gateway = west.gateway.addresses.ingress;
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!(
            "global\n maxconn 100\nlisten gateway\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n \
             bind {public}\n server one {gateway} {option}\n"
        );
        std::fs::write(&file, text).unwrap();
        let _haproxy = Command::new("haproxy")
            .args(["-db", "-f"])
            .arg(file.path())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        eventually(DEADLINE, async || TcpStream::connect(public).await.is_ok())
            .await
            .unwrap();

        // The oldest handshake would be evicted first if all counted for the address of HAProxy.
        let mut oldest = Stranger::OnlyHello
            .run(&pki, connect_from(2, public).await, &echo.sni())
            .await;
        let mut flood = Vec::new();
        for _ in 0..12 {
            flood.push(
                Stranger::OnlyHello
                    .run(&pki, connect_from(3, public).await, &echo.sni())
                    .await,
            );
        }
        read_until_closed(&mut flood[0]).await;
        oldest.write_all(b"no record").await.unwrap();
        west.gateway
            .wait_for_metric("isthmus_gateway_refused_total{reason=\"handshake_failed\"} 1")
            .await;

        let mut stream = TestClient::new(&pki, CLIENT)
            .handshake(connect_from(4, public).await, &echo.sni())
            .await
            .unwrap();
        let mut header_for_endpoint = [0; 20];
        stream.read_exact(&mut header_for_endpoint).await.unwrap();
        assert_eq!(header_for_endpoint[16..], [127, 0, 0, 4], "{option}");
    }
}

#[tokio::test]
async fn gateway_serves_each_header_of_a_trusted_sender_and_none_of_another() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let proxy_protocol_from = vec!["127.0.0.2/32".parse().unwrap()];
    let west = west(&pki, &backend, |settings| Config {
        proxy_protocol: true,
        proxy_protocol_from,
        ..settings
    })
    .await;
    let send = async |host, header: &[u8]| {
        let mut stream = connect_from(host, west.gateway.addresses.ingress).await;
        stream.write_all(header).await.unwrap();
        stream
    };

    let mut health_check = send(2, LOCAL).await;
    health_check.shutdown().await.unwrap();
    read_until_closed(&mut health_check).await;

    let client = TestClient::new(&pki, CLIENT);
    let name = port("demo/echo", 80).sni();
    for header in [
        LOCAL,
        b"PROXY UNKNOWN\r\n",
        b"PROXY TCP6 2001:db8::1 2001:db8::2 1 2\r\n",
    ] {
        assert!(
            is_echoed(
                &mut client
                    .handshake(send(2, header).await, &name)
                    .await
                    .unwrap()
            )
            .await
        );

        assert!(
            client
                .handshake(send(3, header).await, &name)
                .await
                .is_err()
        );
    }
    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"untrusted_proxy\"} 3")
        .await;
    assert_eq!(
        west.gateway.proxy.metrics.refusals(RefusalReason::NoHello),
        0,
        "a health check is no refusal"
    );
}
