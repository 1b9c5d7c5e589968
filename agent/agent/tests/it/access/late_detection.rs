//! Clients that pause before they send, at a real sidecar. The test has its own network, with the
//! rules of a pod.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::DETECTION_TIME;
use agent_inject::options::PodOptions;
use agent_testkit::resources::{resource, service};
use federation_testkit::ca::bundles;
use federation_testkit::namespace::{in_network_namespace, shell};
use federation_testkit::within_deadline;
use federation_trust::SharedIdentity;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use futures::future::join_all;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{INBOUND, SNI};
use crate::support::sidecar::Sidecar;

/// The targets of the service ports 80, 80 and 7000.
const WEB: u16 = 3_000;
const WEB_GREETING: u16 = 3_001;
const GREETING: u16 = 7_000;
/// A port of no Service, whose application each test starts itself.
pub(super) const OTHER: u16 = 8_080;
const REQUEST: &str =
    "GET / HTTP/1.1\r\nhost: web\r\nconnection: close\r\nx-forwarded-client-cert: forged\r\n\r\n";

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// Responds with the first message of each client, as the body of an HTTP response.
async fn start_application(address: SocketAddr, greeting: &'static str) {
    let listener = TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut received = Vec::with_capacity(4_096);
                stream.write_all(greeting.as_bytes()).await?;
                let length = stream.read_buf(&mut received).await?;
                let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n");
                stream
                    .write_all(&[head.into_bytes(), received].concat())
                    .await
            });
        }
    });
}

pub(super) async fn start() -> Sidecar {
    let mut sidecar = Sidecar::start().await;
    let pod = sidecar.pod;

    // A user namespace has only one user, so a mark tells the clients from Envoy.
    let rules = agent_inject::capture::rules(&PodOptions::default(), 1337)
        .replace("@waiting meta skuid 1337", "@waiting meta mark 0");

    // The rules of a pod do not redirect its own connections.
    shell(&format!(
        "nft -f - <<'END'\n{rules}
        table ip test {{
          chain mark_clients {{
            type filter hook output priority -150
            meta priority != 0:6 ip daddr {pod} tcp dport {{ {WEB}, {WEB_GREETING}, {GREETING}, {OTHER} }} meta mark set 1
          }}
          chain clients {{
            type nat hook output priority -101
            meta mark 1 meta l4proto tcp redirect to :{INBOUND}
          }}
        }}\nEND"
    ));

    for (name, cluster_ip, port, target, greeting) in [
        ("web", "10.96.0.1", 80, WEB, ""),
        ("chat", "10.96.0.3", 80, WEB_GREETING, "hello"),
        ("mail", "10.96.0.2", GREETING, GREETING, "hello"),
    ] {
        start_application((pod, target).into(), greeting).await;
        sidecar.cluster.extend(service(
            name,
            cluster_ip,
            ("undeclared", port),
            &[(pod, target).into()],
        ));
    }

    sidecar.apply(&[]).await;
    sidecar.envoy.wait_ready(3).await;
    sidecar
}

/// With mTLS, it is the connection of a sidecar that has not detected HTTP.
async fn connect(sidecar: &Sidecar, port: u16, is_mtls: bool) -> Box<dyn Stream> {
    let stream = TcpStream::connect((sidecar.pod, port)).await.unwrap();
    if !is_mtls {
        return Box::new(stream);
    }

    let tls = client_config(ClientTls {
        identity: Some(SharedIdentity::new(
            sidecar.east.identity("spiffe://east.lab/ns/shop/sa/web"),
        )),
        server: ServerAuth::Bundles {
            bundles: bundles([&sidecar.east]),
            authorize: Arc::new(AllowAll),
        },
        alpn: vec![b"istio".to_vec()],
    });

    Box::new(
        TlsConnector::from(tls.unwrap())
            .connect(SNI.try_into().unwrap(), stream)
            .await
            .unwrap(),
    )
}

/// Sends each part after a pause, and returns all that arrives.
async fn send_slowly(sidecar: &Sidecar, is_mtls: bool, parts: &[&str], closes: bool) -> String {
    let mut stream = connect(sidecar, WEB, is_mtls).await;
    let mut response = Vec::new();

    for part in parts {
        let early = timeout(DETECTION_TIME * 3, stream.read_u8()).await;
        assert!(
            !matches!(early, Ok(Ok(_))),
            "nothing arrives during the pause"
        );
        let _denied = stream.write_all(part.as_bytes()).await;
    }

    if closes {
        stream.shutdown().await.unwrap();
    }

    let _reset = within_deadline(stream.read_to_end(&mut response)).await;
    String::from_utf8(response).unwrap()
}

#[test]
fn sidecar_removes_the_identity_header_of_a_slow_client() {
    in_network_namespace(async {
        let mut sidecar = start().await;
        let (start, end) = REQUEST.split_at(5);
        for (is_mtls, parts) in [
            (false, &[REQUEST][..]),
            (true, &[REQUEST]),
            (false, &[start, end]),
        ] {
            let response = send_slowly(&sidecar, is_mtls, parts, false).await;
            assert!(
                response.contains("GET / ") && !response.contains("forged"),
                "{is_mtls}: {response}"
            );
        }

        let rule = json!({"to": [{"operation": {"ports": [WEB.to_string()]}}]});
        sidecar
            .apply(&[resource(
                "AuthorizationPolicy",
                "deny",
                json!({"action": "DENY", "rules": [rule]}),
            )])
            .await;
        for is_mtls in [false, true] {
            assert_eq!(
                send_slowly(&sidecar, is_mtls, &[REQUEST], false).await,
                "",
                "{is_mtls}"
            );
        }
    });
}

#[test]
fn sidecar_forwards_other_protocols_on_undeclared_ports() {
    in_network_namespace(async {
        let sidecar = start().await;

        for is_mtls in [false, true] {
            for (message, closes) in [("\0binary", false), ("last words\n", true)] {
                let response = send_slowly(&sidecar, is_mtls, &[message], closes).await;
                assert!(
                    response.ends_with(message),
                    "{is_mtls} {message}: {response}"
                );
            }

            for port in [GREETING, WEB_GREETING] {
                let mut stream = connect(&sidecar, port, is_mtls).await;
                assert_eq!(within_deadline(stream.read_u8()).await.unwrap(), b'h');
            }
        }

        // Returns only if Envoy closes the connection of a client that leaves without data.
        send_slowly(&sidecar, false, &[""], true).await;
    });
}

/// Each client pauses, announces no HTTP, or sends what only the application may take for HTTP.
#[test]
fn no_client_avoids_a_required_token_on_an_undeclared_port() {
    in_network_namespace(async {
        let mut sidecar = start().await;
        start_application((sidecar.pod, OTHER).into(), "").await;

        let mut earlier = connect(&sidecar, GREETING, false).await;
        assert_eq!(within_deadline(earlier.read_u8()).await.unwrap(), b'h');

        let keys = json!({"keys": [{"kty": "oct", "alg": "HS256", "k": "c2VjcmV0LW9mLXRoaXMtdGVzdC1vbmx5LTAxMjM0NTY3"}]});
        let rule = json!({"issuer": "issuer", "jwks": keys.to_string(), "presence": "REQUIRED"});
        let policy = resource("RequestAuthentication", "all", json!({"jwtRules": [rule]}));
        sidecar.apply(&[policy]).await;

        let requests = [
            REQUEST,
            "\r\nGET / HTTP/1.1\r\nhost: web\r\n\r\n",
            "GET  /  HTTP/1.1\n\n",
            "\0binary\n",
        ];
        let mut clients = Vec::new();
        for port in [WEB, OTHER] {
            for is_mtls in [false, true] {
                for pause in [Duration::ZERO, DETECTION_TIME * 3] {
                    clients.extend(
                        requests.map(|request| status(&sidecar, port, is_mtls, pause, request)),
                    );
                }
            }
        }

        let statuses = BTreeSet::from_iter(join_all(clients).await);
        assert_eq!(
            statuses,
            ["HTTP/1.1 400", "HTTP/1.1 401"].map(str::to_owned).into()
        );
        let _reset = within_deadline(earlier.read_to_end(&mut Vec::new())).await;
    });
}

/// The start of the response to a request after a pause.
async fn status(
    sidecar: &Sidecar,
    port: u16,
    is_mtls: bool,
    pause: Duration,
    request: &str,
) -> String {
    let mut stream = connect(sidecar, port, is_mtls).await;
    timeout(pause, stream.read_u8()).await.unwrap_err();
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut start = [0; "HTTP/1.1 200".len()];
    within_deadline(stream.read_exact(&mut start))
        .await
        .unwrap();
    String::from_utf8_lossy(&start).into_owned()
}
