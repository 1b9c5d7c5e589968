//! Listeners at their limits.

use tokio::io::AsyncReadExt;
use tokio::time::{advance, pause, resume, timeout};

use super::*;

/// Sends a ClientHello, waits for the response, and does not continue.
async fn stall_handshake(pki: &Pki, address: SocketAddr) -> TcpStream {
    let name = ServerName::try_from("peer.test").unwrap();
    let mut hello = Vec::new();
    rustls::ClientConnection::new(pki.client(None), name)
        .unwrap()
        .write_tls(&mut hello)
        .unwrap();
    let mut tcp = TcpStream::connect(address).await.unwrap();
    tcp.write_all(&hello).await.unwrap();
    timeout(LONG, tcp.read_u8()).await.unwrap().unwrap();
    tcp
}

async fn skip(time: Duration) {
    pause();
    advance(time).await;
    resume();
}

#[tokio::test]
async fn client_evicts_silent_connections_of_its_own_address() {
    let (pki, metrics) = (Pki::new(), HandshakeMetrics::default());
    let (address, server) = serve(&pki, &metrics, 4).await;
    let mut silent = Vec::new();
    for _ in 0..10 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    ask(dial(address, pki.client(Some(pki.leaf()))), "/peer")
        .await
        .unwrap();
    eventually(LONG, async || {
        metrics.failures(HandshakeFailure::Overloaded) == 7
    })
    .await
    .unwrap();
    server.abort();
}

#[tokio::test]
async fn running_handshake_is_evicted_only_after_it_stalls() {
    let (pki, metrics) = (Pki::new(), HandshakeMetrics::default());
    let (address, server) = serve(&pki, &metrics, 1).await;
    let _stalled = stall_handshake(&pki, address).await;
    let request = async || ask(dial(address, pki.client(Some(pki.leaf()))), "/peer").await;
    request().await.unwrap_err();
    skip(HANDSHAKE_TIMEOUT / 2).await;
    eventually(LONG, async || request().await.is_ok())
        .await
        .unwrap();
    assert_eq!(metrics.failures(HandshakeFailure::Timeout), 0);
    server.abort();
}

#[tokio::test]
async fn burst_of_clients_above_the_limit_completes() {
    let (pki, metrics) = (Pki::new(), HandshakeMetrics::default());
    let (address, server) = serve(&pki, &metrics, 8).await;
    let config = pki.client(Some(pki.leaf()));
    let connect = async || {
        ask(dial(address, Arc::clone(&config)), "/peer")
            .await
            .is_ok()
    };
    let clients = (0..64).map(|_| eventually(LONG, &connect));
    futures::future::try_join_all(clients).await.unwrap();
    server.abort();
}
