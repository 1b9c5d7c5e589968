//! Clients and applications that close early, at a real sidecar with the rules of a pod.

use std::collections::BTreeMap;

use agent_data_plane::DETECTION_TIME;
use federation_testkit::namespace::in_network_namespace;
use federation_testkit::within_deadline;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::late_detection::{OTHER, start};

#[test]
fn stalled_sidecar_loses_no_message() {
    in_network_namespace(async {
        let sidecar = start().await;
        let application = TcpListener::bind((sidecar.pod, OTHER)).await.unwrap();

        sidecar.envoy.signal("STOP");
        for _ in 0..5 {
            let mut client = TcpStream::connect((sidecar.pod, OTHER)).await.unwrap();
            client.write_all(b"\0message").await.unwrap();
        }

        // The clients retransmit their FIN several times in this period.
        let stall = timeout(DETECTION_TIME * 5, application.accept());
        stall.await.unwrap_err();
        sidecar.envoy.signal("CONT");

        for _ in 0..5 {
            let (mut stream, _) = within_deadline(application.accept()).await.unwrap();
            let mut message = Vec::new();
            within_deadline(stream.read_to_end(&mut message))
                .await
                .unwrap();
            assert_eq!(message, b"\0message");
        }
    });
}

#[test]
fn resuming_sidecar_loses_no_message() {
    const CLIENTS: usize = 100;

    in_network_namespace(async {
        let sidecar = start().await;
        let application = TcpListener::bind((sidecar.pod, OTHER)).await.unwrap();

        sidecar.envoy.signal("STOP");
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let mut client = TcpStream::connect((sidecar.pod, OTHER)).await.unwrap();
            client.write_all(b"\0message").await.unwrap();
            clients.push(client);
        }

        let stall = timeout(DETECTION_TIME * 3, application.accept());
        stall.await.unwrap_err();
        sidecar.envoy.signal("CONT");

        // The clients close when Envoy has forwarded one connection, and has not read the others.
        for _ in 0..CLIENTS {
            let (mut stream, _) = within_deadline(application.accept()).await.unwrap();
            clients.clear();
            within_deadline(stream.read_u8()).await.unwrap();
        }
    });
}

#[test]
fn early_response_to_a_large_upload_arrives() {
    const UPLOADS: usize = 40;
    const BODY_BYTES: usize = 900_000;
    const REJECTION: &[u8] =
        b"HTTP/1.1 401 Unauthorized\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

    in_network_namespace(async {
        let sidecar = start().await;
        let application = TcpListener::bind((sidecar.pod, OTHER)).await.unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = application.accept().await {
                stream.read_u8().await.unwrap();
                stream.write_all(REJECTION).await.unwrap();
            }
        });

        let head = format!("POST / HTTP/1.1\r\nhost: web\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
        let request = [head.into_bytes(), vec![0; BODY_BYTES]].concat();

        let mut statuses: BTreeMap<String, usize> = BTreeMap::new();
        // A network delivers an upload in small pieces, and Envoy forwards each at once.
        for piece_bytes in [BODY_BYTES, 500].into_iter().cycle().take(UPLOADS) {
            let mut client = TcpStream::connect((sidecar.pod, OTHER)).await.unwrap();
            client.set_nodelay(true).unwrap();
            for piece in request.chunks(piece_bytes) {
                let _reset = client.write_all(piece).await;
                tokio::task::yield_now().await;
            }

            let mut start = [0; "HTTP/1.1 200".len()];
            within_deadline(client.read_exact(&mut start))
                .await
                .unwrap();
            let start = String::from_utf8_lossy(&start).into_owned();
            *statuses.entry(start).or_default() += 1;
        }
        assert_eq!(statuses, [("HTTP/1.1 401".to_owned(), UPLOADS)].into());
    });
}
