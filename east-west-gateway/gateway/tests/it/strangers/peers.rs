//! Clients without a certificate.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustls::ClientConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{interval, timeout};

use crate::clients::TestClient;
use crate::fixture::{DEADLINE, TestPki};

/// How far a client goes. It never closes its connection.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stranger {
    Silent,
    OnlyHello,
    /// Completes its handshake, which the server rejects.
    Rejected,
}

impl Stranger {
    pub(crate) const ALL: [Self; 3] = [Self::Silent, Self::OnlyHello, Self::Rejected];

    pub(crate) async fn connect(self, pki: &TestPki, to: SocketAddr, name: &str) -> TcpStream {
        self.run(pki, TcpStream::connect(to).await.unwrap(), name)
            .await
    }

    pub(crate) async fn run(self, pki: &TestPki, mut stream: TcpStream, name: &str) -> TcpStream {
        match self {
            Self::Silent => stream,
            Self::OnlyHello => {
                stream.write_all(&hello(pki, name)).await.unwrap();
                assert_eq!(
                    timeout(DEADLINE, stream.read_u8()).await.unwrap().unwrap(),
                    22
                );
                stream
            }
            Self::Rejected => {
                let mut tls = TestClient::with(pki, None)
                    .handshake(stream, name)
                    .await
                    .unwrap();
                timeout(DEADLINE, tls.read_u8()).await.unwrap().unwrap_err();
                let mut stream = tls.into_inner().0.inner;
                read_until_closed(&mut stream).await;
                stream
            }
        }
    }
}

pub(crate) fn hello(pki: &TestPki, name: &str) -> Vec<u8> {
    let config = TestClient::with(pki, None).config();
    let mut bytes = Vec::new();
    ClientConnection::new(config, name.to_owned().try_into().unwrap())
        .unwrap()
        .write_tls(&mut bytes)
        .unwrap();
    bytes
}

/// Connects from `127.0.0.host`.
pub(crate) async fn connect_from(host: u8, to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket
        .bind((IpAddr::from([127, 0, 0, host]), 0).into())
        .unwrap();
    socket.connect(to).await.unwrap()
}

pub(crate) async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let _reset = timeout(DEADLINE, stream.read_to_end(&mut received))
        .await
        .expect("the connection stays open");
    received
}

/// Sends a long record byte by byte, until the connection fails.
pub(crate) async fn dribble(mut stream: TcpStream) {
    let mut pace = interval(Duration::from_millis(20));
    for byte in [23, 3, 3, 60].into_iter().chain(std::iter::repeat(0)) {
        if stream.write_u8(byte).await.is_err() {
            return;
        }
        pace.tick().await;
    }
}
