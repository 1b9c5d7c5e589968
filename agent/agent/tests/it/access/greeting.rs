//! A server that speaks first, and a client that sends nothing.

use std::net::SocketAddr;

use agent_testkit::gateway_api::{edge, route};
use agent_testkit::resources::resource;
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::within_deadline;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::ingress::{Gateway, to};

pub async fn greeting_server() -> SocketAddr {
    let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_all(b"hello").await;
        }
    });
    address
}

async fn is_greeted(address: &str, port: u16) -> bool {
    let mut stream = TcpStream::connect((address, port)).await.unwrap();
    within_deadline(stream.read_u8()).await.is_ok()
}

#[tokio::test]
async fn denied_client_of_a_traffic_split_receives_no_greeting() {
    let mut gateway = Gateway::start().await;
    let port = unused_port();
    for name in ["first", "second"] {
        gateway.add_endpoints(name, "tcp", &[greeting_server().await]);
    }

    gateway.cluster.extend([
        edge([json!({"port": port, "protocol": "TCP"})]),
        route("TCPRoute", "*", to(&[("first", 1), ("second", 1)])),
    ]);

    let many = |first: &str| -> Vec<String> {
        let others = (0..2_000).map(|index| format!("2001:db8:aaaa:bbbb:cccc:{index:x}::/96"));
        [first.to_owned()].into_iter().chain(others).collect()
    };

    // Whether the ranges contain 127.0.0.1 and ::1.
    for (ranges, contains) in [
        (json!(["127.0.0.9/27"]), [true, false]),
        (json!(["0.0.0.0/0"]), [true, false]),
        (json!(["::/64"]), [false, true]),
        (json!(["::/0"]), [false, true]),
        (json!(["::2/127", "127.0.0.2"]), [false, false]),
        (json!(many("::1")), [false, true]),
    ] {
        for (action, allows) in [("ALLOW", true), ("DENY", false)] {
            let rules: Vec<_> = ranges
                .as_array()
                .unwrap()
                .chunks(100)
                .map(|some| json!({ "from": [{ "source": { "ipBlocks": some } }] }))
                .collect();

            gateway
                .apply(&[resource(
                    "AuthorizationPolicy",
                    "edge",
                    json!({ "action": action, "rules": rules }),
                )])
                .await;

            let greeted = [
                is_greeted("127.0.0.1", port.get()).await,
                is_greeted("::1", port.get()).await,
            ];

            assert_eq!(
                greeted,
                contains.map(|contains| contains == allows),
                "{action} {}",
                ranges[0]
            );
        }
    }
}
