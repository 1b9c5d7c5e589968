use std::io::Cursor;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use east_west_gateway_data_path::tunnel::{MovableStream, TunnelStream};
use futures::FutureExt;
use h2::{client, server};
use http::{Response, StatusCode};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::capsule::encode;
use super::link::Link;
use crate::transport::Transport;
use crate::tunnel::request::ConnectRequest;

/// A connection whose client has sent these bytes, and reads nothing.
struct Sent(Cursor<Vec<u8>>);

impl AsyncRead for Sent {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        // Then the connection is idle.
        if self.0.position() == self.0.get_ref().len() as u64 {
            Poll::Pending
        } else {
            Pin::new(&mut self.0).poll_read(cx, to)
        }
    }
}

impl AsyncWrite for Sent {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        Poll::Ready(Ok(data.len()))
    }
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// What a gateway sends in a session with a connection and a client's datagrams.
async fn session() -> Vec<u8> {
    let (near, mut far) = tokio::io::duplex(100_000);
    let (mut requests, connection) = client::handshake(near).await.unwrap();
    let name = "outbound_.80_._.echo.demo.svc.clusterset.local";
    let mut streams = Vec::new();

    for transport in [Transport::Tcp, Transport::Udp] {
        let request =
            ConnectRequest::of_sni(name, transport, Some("10.0.0.1:4711".parse().unwrap()));
        let (_, mut stream) = requests
            .send_request(request.unwrap().to_http().unwrap(), false)
            .unwrap();
        stream
            .send_data([encode(b"first"), encode(&[7; 100])].concat().into(), false)
            .unwrap();
        streams.push(stream);
    }

    let sending = tokio::spawn(connection);
    tokio::task::yield_now().await;
    sending.abort();
    let mut sent = Vec::new();
    far.read_to_end(&mut sent).await.unwrap();
    sent
}

/// Serves a session. Returns the number of valid requests, and of received datagrams.
fn serve(sent: Vec<u8>) -> (usize, usize) {
    let mut requests = 0;
    let mut datagrams = 0;
    let mut options = server::Builder::new();
    options.enable_connect_protocol();

    let handshake = options
        .handshake::<_, Bytes>(Sent(Cursor::new(sent)))
        .now_or_never();
    let Some(Ok(mut session)) = handshake else {
        return (0, 0);
    };

    let mut links = Vec::new();
    while let Some(Some(Ok((request, mut respond)))) = session.accept().now_or_never() {
        let Ok(parsed) = ConnectRequest::from_http(&request) else {
            continue;
        };

        requests += 1;

        let response = Response::builder().status(StatusCode::OK).body(()).unwrap();
        if let Ok(stream) = respond.send_response(response, false)
            && parsed.transport == Transport::Udp
        {
            links.push(Link::gateway(MovableStream::new(
                TunnelStream::new(stream, request.into_body()),
                None,
            )));
        }
    }

    for mut link in links {
        while let Some(Ok(Some(_))) = link.receive().now_or_never() {
            datagrams += 1;
        }
    }

    (requests, datagrams)
}

/// The variable `ISTHMUS_FUZZ_INPUTS` sets their number, when the test is built.
#[tokio::test]
async fn changed_sessions_are_handled() {
    let count: u32 =
        option_env!("ISTHMUS_FUZZ_INPUTS").map_or(20_000, |count| count.parse().unwrap());
    let session = session().await;
    assert_eq!(serve(session.clone()), (2, 2));

    let mut random = StdRng::seed_from_u64(1);

    let mut found = (0, 0);
    for _ in 0..count {
        let mut changed = session.clone();
        for _ in 0..random.random_range(1..6) {
            // The fixed text at the beginning must be correct.
            let at = random.random_range(24..changed.len());

            match random.random_range(0..4) {
                0 => changed.truncate(at),
                1 => changed.insert(at, random.random()),
                _ => changed[at] = random.random(),
            }

            if changed.len() <= 24 {
                break;
            }
        }

        let (requests, datagrams) = serve(changed);
        found = (found.0 + requests, found.1 + datagrams);
    }

    assert!(found.0 > 0 && found.1 > 0, "some changes do not matter");
}
