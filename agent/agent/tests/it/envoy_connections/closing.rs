//! Envoy closes an HTTP/1 connection without losing a response.

use std::time::Duration;

use federation_model::AppProtocol;
use federation_testkit::within_deadline;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::{Setup, service};
use crate::support::backend::Backend;
use crate::support::peers::raw_server;

const HOST: &str = "host: web.demo.svc.clusterset.local";

async fn respond_with(response: &'static [u8]) -> Setup {
    Setup::local(
        "demo/web",
        service(AppProtocol::Http, [vec![raw_server(response).await]]),
    )
    .await
}

/// A connection with a small receive buffer.
async fn connect(setup: &Setup) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(16 * 1024).unwrap();
    socket.connect(setup.proxy).await.unwrap()
}

async fn read_to_end(mut stream: TcpStream) -> String {
    let mut response = String::new();
    within_deadline(stream.read_to_string(&mut response))
        .await
        .unwrap();
    response
}

#[tokio::test]
async fn client_without_keep_alive_can_pause_at_the_end_of_a_response() {
    // More than the kernel buffers, and less than Envoy does.
    const SIZE: usize = 8 * 1024 * 1024;

    let response = format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {SIZE}\r\n\r\n{}",
        "~".repeat(SIZE)
    );

    let setup = respond_with(response.leak().as_bytes()).await;
    let mut stream = connect(&setup).await;
    stream
        .write_all(format!("GET / HTTP/1.1\r\n{HOST}\r\nconnection: close\r\n\r\n").as_bytes())
        .await
        .unwrap();

    setup
        .envoy
        .wait_stat("http.outbound_http.downstream_rq_completed", 1)
        .await;

    // Twice the default of Envoy's delayed close.
    let closed = setup
        .envoy
        .wait_stat("http.outbound_http.downstream_cx_active", 0);

    assert!(
        tokio::time::timeout(Duration::from_secs(2), closed)
            .await
            .is_err(),
        "Envoy closed the connection"
    );
    assert_eq!(read_to_end(stream).await.matches('~').count(), SIZE);
}

#[tokio::test]
async fn client_can_finish_its_upload_after_an_early_response() {
    const SIZE: usize = 1024 * 1024;

    let with_body = b"HTTP/1.1 413 Too Large\r\ncontent-length: 2\r\n\r\nno";

    let without_body = b"HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n";
    for response in [&with_body[..], without_body] {
        let setup = respond_with(response).await;

        for framing in [
            format!("content-length: {SIZE}\r\n"),
            format!("transfer-encoding: chunked\r\n\r\n{SIZE:x}"),
        ] {
            let mut stream = connect(&setup).await;
            stream
                .write_all(format!("POST / HTTP/1.1\r\n{HOST}\r\n{framing}\r\n").as_bytes())
                .await
                .unwrap();
            within_deadline(stream.peek(&mut [0])).await.unwrap();
            stream.write_all(&vec![0; SIZE]).await.unwrap();

            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            assert_eq!(&status, b"HTTP/1.1 413", "{framing}");
        }
    }
}

#[tokio::test]
async fn complete_upload_is_not_delayed() {
    let backend = Backend::start("").await;
    let setup = Setup::local(
        "demo/web",
        service(AppProtocol::Http, [vec![backend.address()]]),
    )
    .await;

    let mut stream = connect(&setup).await;
    let head = format!(
        "POST /size HTTP/1.1\r\n{HOST}\r\nconnection: close\r\ncontent-length: 50000\r\n\r\n"
    );

    stream
        .write_all(&[head.as_bytes(), &[0; 50_000]].concat())
        .await
        .unwrap();
    assert!(read_to_end(stream).await.ends_with("50000"));

    assert_eq!(
        setup
            .envoy
            .stat("cluster.linger_timer.upstream_cx_total")
            .await
            .unwrap_or(0),
        0
    );
}
