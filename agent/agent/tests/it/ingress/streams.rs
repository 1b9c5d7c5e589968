//! TCP and UDP ports.

use std::net::{IpAddr, SocketAddr};

use agent_testkit::gateway_api::{edge, route};
use federation_testkit::addresses::unused_address;
use federation_testkit::http::{get_on, http_get};
use federation_testkit::{DEADLINE, eventually, within_deadline};
use serde_json::{Value, json};
use tokio::net::{TcpStream, UdpSocket};

use crate::routing::{SAMPLE, assert_share};
use crate::support::ingress::{Gateway, to};

#[tokio::test]
async fn tcp_connections_are_distributed_by_weight() {
    let (mut gateway, port) = Gateway::start_http().await;
    gateway
        .cluster
        .push(edge([json!({"port": port, "protocol": "TCP"})]));
    let listeners = "^listener_manager.lds.update_success$";
    let split = |backends: &[_]| [route("TCPRoute", "*", to(backends))];
    gateway.apply(&split(&[("web", 1), ("other", 3)])).await;
    let address = gateway.at(port);
    let pod = async || {
        let (_, body) = http_get(address, "any", "/").await.ok()?;
        Some(
            serde_json::from_str::<Value>(&body).unwrap()["pod"]
                .as_str()
                .unwrap()
                .to_owned(),
        )
    };
    let count = async |expected: Option<&str>| {
        let mut count = 0;
        for _ in 0..SAMPLE {
            count += usize::from(pod().await.as_deref() == expected);
        }
        count
    };
    assert_share(0.25, async || count(Some("web")).await).await;

    // Open connections continue.
    let open = TcpStream::connect(address).await.unwrap();
    let before = gateway.envoy.stats(listeners).await;
    gateway.apply(&split(&[("web", 0), ("other", 1)])).await;
    for _ in 0..10 {
        assert_eq!(pod().await.as_deref(), Some("other"));
    }
    assert_eq!(get_on(open, "any", "/").await.unwrap().0, 200);

    gateway.apply(&split(&[("web", 1), ("missing", 1)])).await;
    assert_share(0.5, async || count(None).await).await;
    assert_eq!(gateway.envoy.stats(listeners).await, before);
    gateway.envoy.assert_no_rejections().await;
}

/// A UDP server that answers with its name.
async fn udp_server(name: &'static str) -> SocketAddr {
    let socket = UdpSocket::bind((unused_address(), 0)).await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((_, client)) = socket.recv_from(&mut [0; 16]).await {
            socket.send_to(name.as_bytes(), client).await.unwrap();
        }
    });
    address
}

/// A client with a socket of its own.
async fn udp_client(server: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind((IpAddr::from([127, 0, 0, 1]), 0))
        .await
        .unwrap();
    socket.connect(server).await.unwrap();
    socket.send(b"name?").await.unwrap();
    socket
}

async fn answer(client: &UdpSocket) -> String {
    let mut name = [0; 16];
    let size = within_deadline(client.recv(&mut name)).await.unwrap();
    String::from_utf8_lossy(&name[..size]).into_owned()
}

#[tokio::test]
async fn datagrams_of_a_client_go_to_one_endpoint() {
    let (mut gateway, number) = Gateway::start_http().await;
    for name in ["first", "second"] {
        gateway.add_endpoints(name, "udp", &[udp_server(name).await]);
    }
    gateway
        .cluster
        .push(edge([json!({"port": number, "protocol": "UDP"})]));
    gateway
        .apply(&[route("UDPRoute", "*", to(&[("first", 3), ("second", 1)]))])
        .await;
    let address = gateway.at(number);
    let mut first = 0;
    for _ in 0..100 {
        let client = udp_client(address).await;
        let name = answer(&client).await;
        client.send(b"name?").await.unwrap();
        assert_eq!(answer(&client).await, name);
        first += u32::from(name == "first");
    }
    assert!((70..=80).contains(&first), "{first}");

    gateway
        .apply(&[route("UDPRoute", "*", to(&[("first", 1), ("missing", 1)]))])
        .await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(udp_client(address).await);
    }
    // The kernel refuses datagrams for the missing destination, or reports them as undeliverable.
    let mut lost = 0;
    let is_complete = async || {
        let stats = gateway.envoy.stats("udp.sess_.x_(datagrams|errors)$").await;
        let sum = |end: &str| -> u64 {
            stats
                .iter()
                .filter(|(name, _)| name.ends_with(end))
                .map(|(_, count)| count)
                .sum()
        };

        lost = sum("errors");
        sum("rx_datagrams") + lost == 220
    };
    eventually(DEADLINE, is_complete).await.unwrap();
    assert!((8..=12).contains(&lost), "{lost}");
    gateway.envoy.assert_no_rejections().await;
}
