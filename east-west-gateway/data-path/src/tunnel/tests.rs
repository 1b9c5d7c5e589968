use std::io::ErrorKind;

use bytes::Bytes;
use h2::client::SendRequest;
use http::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::*;

mod moves;
mod windows;

struct Session {
    requests: SendRequest<Bytes>,
    accepted: mpsc::UnboundedReceiver<TunnelStream>,
}

fn serve(client: tokio::io::DuplexStream) -> mpsc::UnboundedReceiver<TunnelStream> {
    let (streams, accepted) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut session = server_options(5_000)
            .handshake(BatchedIo::new(client))
            .await
            .unwrap();

        while let Some(Ok((request, mut respond))) = session.accept().await {
            let to_client = respond.send_response(Response::new(()), false).unwrap();
            streams
                .send(TunnelStream::new(to_client, request.into_body()))
                .unwrap();
        }
    });

    accepted
}

impl Session {
    async fn start() -> Self {
        let (near, far) = tokio::io::duplex(4_096);
        let (requests, session) = client_options()
            .handshake(BatchedIo::new(near))
            .await
            .unwrap();
        tokio::spawn(session);

        Self {
            requests,
            accepted: serve(far),
        }
    }

    async fn connect(&mut self) -> (TunnelStream, TunnelStream) {
        let request = Request::connect("server:1").body(()).unwrap();
        let (response, to_server) = self.requests.send_request(request, false).unwrap();
        (
            TunnelStream::new(to_server, response.await.unwrap().into_body()),
            self.accepted.recv().await.unwrap(),
        )
    }
}

#[tokio::test]
async fn data_arrives_before_the_reset() {
    let (mut client, mut server) = Session::start().await.connect().await;
    server.write_all(b"too many clients").await.unwrap();
    drop(server);

    let mut received = Vec::new();
    assert_eq!(
        client.read_to_end(&mut received).await.unwrap_err().kind(),
        ErrorKind::ConnectionReset
    );
    assert_eq!(received, b"too many clients");
}

#[tokio::test]
async fn resets_do_not_end_the_session() {
    let mut session = Session::start().await;
    for _ in 0..3_000 {
        let (client, mut server) = session.connect().await;
        server.write_all(b"late").await.unwrap();
        drop(client);
    }

    let (mut client, mut server) = session.connect().await;
    server.write_u8(7).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn session_ends_after_the_data_of_its_last_connection() {
    let (mut client, mut server) = Session::start().await.connect().await;
    server.shutdown().await.unwrap();

    tokio::spawn(async move {
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        client.write_all(&vec![7; 2_000_000]).await.unwrap();
        client.shutdown().await.unwrap();
    });

    assert_eq!(
        server.read_to_end(&mut Vec::new()).await.unwrap(),
        2_000_000
    );
}
