//! Clients without a certificate, whose ClientHello an east-west gateway forwards.

use agent_harness::handshakes::{assert_unfinished_handshake_ends, client_hello};
use agent_harness::peer::App;
use east_west_gateway_route::{HelloParser, Progress, sni};
use federation_testkit::namespace::in_network_namespace;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::guarded::{Guarded, Kind, SNI};
use crate::support::sidecar::lock_sidecar_ports;

#[test]
fn envoy_ends_an_unfinished_handshake() {
    // In its own network, the sidecar does not make other tests wait for its ports.
    in_network_namespace(async {
        let check = async |kind| {
            let server = Guarded::start(kind, App::Http).await;
            assert_unfinished_handshake_ends(&server.client).await;

            // Envoy closes the connection first, and then counts it.
            let is_counted = async || {
                let timeouts = server.envoy.stats("transport_socket_connect_timeout").await;
                timeouts.values().sum::<u64>() == 1
            };
            assert!(eventually(DEADLINE, is_counted).await.is_ok(), "{kind:?}");
        };
        join_all([Kind::Sidecar, Kind::Standalone, Kind::Ingress].map(check)).await;
    });
}

fn is_forwarded(bytes: &[u8]) -> bool {
    let Ok(Progress::Complete(hello)) = HelloParser::default().feed(bytes) else {
        return false;
    };
    hello
        .server_name
        .is_some_and(|name| sni::parse(&name).is_ok())
}

#[tokio::test]
async fn sidecar_takes_no_forwarded_client_hello_for_plaintext() {
    const OUTER: &[u8] = &[0, 0, 1, 0, 1, 9, 0, 1, 5, 0, 1, 5];
    let _ports = lock_sidecar_ports().await;
    let server = Guarded::start(Kind::Sidecar, App::Tcp).await;
    let reaches_application = async |bytes: &[u8]| {
        let mut stream = TcpStream::connect(server.client.server).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        matches!(within_deadline(stream.read_u8()).await, Ok(b'H'))
    };

    // Envoy reads no server name from these, so only the gateway can stop them.
    let with_subset = |subset: &str| SNI.replace("_._.", &format!("_.{subset}_."));
    for hello in [
        client_hello(SNI, OUTER, b"excess"),
        client_hello(SNI, &[0], b""),
        client_hello(&with_subset("\0"), OUTER, b""),
        client_hello(&with_subset(&"a".repeat(250)), OUTER, b""),
    ] {
        assert!(reaches_application(&hello).await, "{hello:02x?}");
        assert!(!is_forwarded(&hello), "{hello:02x?}");
    }

    let valid = client_hello(&with_subset("v1"), OUTER, b"");
    assert!(is_forwarded(&valid));
    for (index, byte) in valid.iter().enumerate() {
        for changed in [
            0,
            0xff,
            byte ^ 0x20,
            byte.wrapping_add(1),
            byte.wrapping_sub(1),
        ] {
            let mut hello = valid.clone();
            hello[index] = changed;
            assert!(
                !is_forwarded(&hello) || !reaches_application(&hello).await,
                "{changed} at {index}"
            );
        }
    }
    server.envoy.stop().await;
}
