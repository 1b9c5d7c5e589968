//! Changes of Telemetry resources while connections are open.

use federation_testkit::{DEADLINE, eventually, within_deadline};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{apply, get, logs, start};
use crate::support::sidecar::Sidecar;

/// Waits until the access log has exactly these paths.
async fn wait_logged(sidecar: &Sidecar, paths: &[&str]) {
    let logged = || {
        sidecar
            .envoy
            .requests()
            .iter()
            .map(|entry| entry["path"].clone())
            .collect::<Vec<_>>()
    };

    assert!(
        eventually(DEADLINE, async || logged() == paths)
            .await
            .is_ok(),
        "{:?}",
        logged()
    );
}

async fn assert_responds(connection: &mut TcpStream) {
    connection
        .write_all(b"GET /status/204 HTTP/1.1\r\nhost: web\r\n\r\n")
        .await
        .unwrap();

    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(connection.read_u8().await.unwrap());
    }

    let response = String::from_utf8(response).unwrap();
    assert!(
        response.starts_with("HTTP/1.1 204") && !response.contains("connection: close"),
        "{response}"
    );
}

#[tokio::test]
async fn changes_close_no_connection() {
    let mut sidecar = start().await;
    apply(&mut sidecar, &[]).await;
    let mut connection = TcpStream::connect(sidecar.address("web")).await.unwrap();
    assert_responds(&mut connection).await;

    let mut expected = Vec::new();
    for (service, status) in [
        ("a", "/status/500"),
        ("b", "/status/404"),
        ("c", "/status/500"),
    ] {
        // A new Service updates the listener. After its drain time, a discovered connection manager
        // would crash Envoy.
        sidecar.add_endpoints(service, "http", &[]);

        apply(
            &mut sidecar,
            &[logs(&format!("request.path == '{status}'"))],
        )
        .await;

        sidecar
            .envoy
            .wait_stat("listener_manager.total_filter_chains_draining", 0)
            .await;

        for path in ["/status/500", "/status/404"] {
            get(&sidecar, path, &[]).await;
        }

        expected.push(status);
        wait_logged(&sidecar, &expected).await;
        assert_responds(&mut connection).await;
    }

    sidecar.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn invalid_expression_keeps_the_last_settings_and_is_reported() {
    let mut sidecar = start().await;
    apply(&mut sidecar, &[logs("response.code >= 500")]).await;
    sidecar.add_service("new", &[("new", "v1")]).await;

    let (_, sequence) = sidecar.translate(&[logs("response.code >=")]);
    let status = within_deadline(
        sidecar
            .agent
            .status
            .wait_applied(&sidecar.envoy.node, sequence),
    )
    .await;

    assert!(
        format!("{:?}", status.last_error).contains("parse"),
        "{status:?}"
    );

    sidecar.envoy.wait_ready(3).await;
    assert_eq!(sidecar.get("new", "/").await.pod(), "new");

    get(&sidecar, "/status/500", &[]).await;
    wait_logged(&sidecar, &["/status/500"]).await;
}
